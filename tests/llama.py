"""A real llama.cpp server for the rigs' busybox image: its files are mounted from this machine, with a tiny model."""

import struct
from pathlib import Path

import numpy as np

from scripts.components import COMPONENTS

EXAMPLE = Path(__file__).parents[1] / "examples/07-llama-cpp"
WIDTH, ALIGNMENT = 256, 32
TOKENS = ["<unk>", "<s>", "</s>", *(f"<0x{byte:02X}>" for byte in range(256)), "▁", *(f"w{n}" for n in range(60))]
_UINT32, _INT32, _FLOAT32, _STRING, _ARRAY = 4, 5, 6, 8, 9


def server():
    return COMPONENTS["llama-server"].find()


def mounts():
    """The folders that the server needs, each at its own path."""
    return [str(server().parents[1]), *(each for each in ("/lib", "/lib64") if Path(each).exists())]


def _text(text):
    return struct.pack("<Q", len(text.encode())) + text.encode()


def _value(value):
    """Return the GGUF type of a value and its bytes."""
    if isinstance(value, list):
        kind = _INT32 if isinstance(value[0], int) else _value(value[0])[0]
        return _ARRAY, struct.pack("<IQ", kind, len(value)) + b"".join(_value(each)[1] for each in value)
    if isinstance(value, str):
        return _STRING, _text(value)
    return (_FLOAT32, struct.pack("<f", value)) if isinstance(value, float) else (_UINT32, struct.pack("<I", value))


def write_model(folder):
    """Write `model.gguf`: one layer of random weights, which never favour the tokens that are no text."""
    sizes = {"context_length": 4096, "embedding_length": WIDTH, "block_count": 1, "feed_forward_length": WIDTH}
    sizes |= {"attention.head_count": 4, "attention.layer_norm_rms_epsilon": 1e-5}
    fields = {"general.architecture": "llama", **{f"llama.{name}": value for name, value in sizes.items()}}
    fields |= {"tokenizer.ggml.model": "llama", "tokenizer.ggml.tokens": TOKENS}
    fields |= {
        "tokenizer.ggml.scores": [0.0] * len(TOKENS),
        "tokenizer.ggml.token_type": [2, 3, 3, *[6] * 256, *[1] * 61],
    }
    random = np.random.default_rng(0)
    square = ("attn_q", "attn_k", "attn_v", "attn_output", "ffn_gate", "ffn_up", "ffn_down")
    tensors = {f"blk.0.{name}": random.normal(0, 0.01, (WIDTH, WIDTH)) for name in square}
    tensors |= {name: np.ones(WIDTH) for name in ("output_norm", "blk.0.attn_norm", "blk.0.ffn_norm")}
    tensors |= {"token_embd": np.ones((len(TOKENS), WIDTH)), "output": np.zeros((len(TOKENS), WIDTH))}
    tensors["output"][-60:] = 0.1
    head, data = b"GGUF" + struct.pack("<IQQ", 3, len(tensors), len(fields)), b""
    for name, value in fields.items():
        kind, encoded = _value(value)
        head += _text(name) + struct.pack("<I", kind) + encoded
    for name, tensor in tensors.items():
        head += _text(f"{name}.weight") + struct.pack(
            f"<I{tensor.ndim}QIQ", tensor.ndim, *tensor.shape[::-1], 0, len(data)
        )
        data += tensor.astype("<f4").tobytes()
    folder.mkdir()
    (folder / "model.gguf").write_bytes(head + bytes(-len(head) % ALIGNMENT) + data)
    return folder
