"""Seeded layouts: where an application keeps its data, and who else can reach that data."""

import random
from collections import defaultdict
from dataclasses import dataclass
from enum import StrEnum, auto

BATCH = 10  # the layouts on one host, under one plane
DATA_PATHS = ("/data", "/config", "/var/lib/app", "/srv/files", "/etc/app", "/home/app", "/run/app", "/opt/my notes")
LOG_OR_CACHE_PATHS = ("/var/cache/app", "/kafka-logs", "/var/log/app", "/app/cache", "/tmp/work")
PLAIN_FILE, DATABASE_FILES = "rows.json", ("notes.db", "notes.sqlite3", "state")  # `state` is one only by content
VARIABLES = {
    "DB_HOST": "{host}",
    "POSTGRES_SERVER": "{host}",
    "database__connection__host": "{host}",
    "STORE": "{host}:{port}",
    "APP_URL_1": "{scheme}://app:secret@{host}:{port}/app",
    "DSN": "app:secret@tcp({host}:{port})/app",
    "CONNECTION": "Host={host};Port={port};Database=app",
}


class Host(StrEnum):
    PLAIN = auto()
    AGENT = auto()  # a tool mounts the engine's folder of volumes
    TIGHT = auto()  # its disk has room for small copies only
    FULL = auto()  # its disk has less room than the plane's reserve


HOSTS = [Host.AGENT, Host.PLAIN, Host.TIGHT, Host.PLAIN] * 2 + [Host.AGENT, Host.FULL]  # in turn


@dataclass(frozen=True)
class Mount:
    """`neighbour` says how another application mounts it: `writes`, `writes a part`, `reads`, or not at all."""

    path: str
    kind: str
    file: str
    bulk: bool
    neighbour: str

    @property
    def is_shared(self):
        return self.neighbour == "writes"


@dataclass(frozen=True)
class Product:
    """What a stand-in for a database server imitates. `signature` is a file that the real server has."""

    name: str
    port: int
    folder: str
    signature: str


PRODUCTS = (
    Product("postgres", 5432, "/var/lib/postgresql/data", "PG_VERSION"),
    Product("mysql", 3306, "/var/lib/mysql", "ibdata1"),
    Product("redis", 6379, "/data", "dump.rdb"),
    Product("mongo", 27017, "/data/db", "WiredTiger"),
)


@dataclass(frozen=True)
class Server:
    """`link` is how the application finds it: `depends_on`, `file`, or the name of a variable.

    `elsewhere`: it runs in another project. `other_user` is linked to it in the same ways, or is "".
    `updated`: it gets a good release in the same night.
    """

    name: str
    product: Product
    image: str
    storage: str
    link: str
    port: str
    common_network: bool
    elsewhere: bool
    other_user: str
    updated: bool


@dataclass(frozen=True)
class Layout:
    """`second` is another service with the application's image: a `worker` that follows it, or a `cron` that does not.

    `tool` says how a tool mounts the folder of the projects: `rw`, `ro` or "".
    """

    seed: int
    mounts: tuple[Mount, ...]
    servers: tuple[Server, ...]
    own_files: bool
    replicas: int
    start_first: bool
    second: str
    tool: str
    restart: str
    serves_first: bool  # the release listens and acknowledges writes before it fails

    @property
    def project(self):
        return f"v{self.seed}"

    @property
    def host(self):
        return HOSTS[self.seed // BATCH % len(HOSTS)]


def layout_of(seed):
    draw = random.Random(seed)
    paths = draw.sample(DATA_PATHS + LOG_OR_CACHE_PATHS, _pick(draw, {0: 1, 1: 5, 2: 3, 3: 1}))
    products = draw.sample(PRODUCTS, _pick(draw, {0: 5 * bool(paths), 1: 4, 2: 1}))
    names = draw.sample(("db", "database", "store", "backend", "keeper", "main"), len(products))
    scaling = _pick(draw, {"": 17, "replicas": 2, "start-first": 1})
    return Layout(
        seed=seed,
        mounts=tuple(_mount(draw, path, is_alone=not scaling) for path in paths),
        servers=tuple(_server(draw, name, product) for name, product in zip(names, products, strict=True)),
        own_files=not scaling and draw.random() < 0.1,
        replicas=2 if scaling == "replicas" else 1,
        start_first=scaling == "start-first",
        second=_pick(draw, {"": 8, "worker": 1, "cron": 1}),
        tool=_pick(draw, {"": 15, "rw": 4, "ro": 1}),
        restart=draw.choice(("always", "unless-stopped", "no")),
        serves_first=draw.random() < 0.25,
    )


def _mount(draw, path, *, is_alone):
    kinds = {"volume": 6, "bind": 6, "anonymous": is_alone, "device": 1, "subpath": 1, "removable": 1, "file": 1}
    kind = _pick(draw, kinds)
    file = draw.choice((PLAIN_FILE, PLAIN_FILE, *DATABASE_FILES))
    if kind == "file":
        return Mount(f"{path}/{file}", kind, file, bulk=False, neighbour="")
    neighbour = _pick(draw, {"": 12, "writes": 3, "writes a part": 2, "reads": 2})
    has_host_path = kind in ("bind", "device", "removable")
    return Mount(path, kind, file, bulk=draw.random() < 0.12, neighbour=neighbour if has_host_path else "")


def _server(draw, name, product):
    elsewhere = draw.random() < 0.15
    variable = draw.choice(list(VARIABLES))
    return Server(
        name=name,
        product=product,
        image=draw.choice((product.name, "acme")),
        storage=draw.choice(("volume", "bind", "anonymous")),
        link=_pick(draw, {"depends_on": 0 if elsewhere else 3, variable: 4, "file": 2}),
        port=_pick(draw, {"": 6, "127.0.0.1": 3, "0.0.0.0": 1}),
        common_network=draw.random() < 0.2,
        elsewhere=elsewhere,
        other_user=_pick(draw, {"": 17, "DB_HOST": 2, "file": 1}),
        updated=not elsewhere and draw.random() < 0.15,
    )


def _pick(draw, weights):
    return draw.choices(list(weights), list(weights.values()))[0]


def batches(text):
    """Divide a range of seeds such as `0-199` by host. In a list such as `7,15`, hosts of one kind are one host."""
    first, _, last = text.partition("-")
    seeds = range(int(first), int(last) + 1) if last else [int(each) for each in text.split(",")]
    by_host = defaultdict(list)
    for seed in seeds:
        by_host[seed // BATCH if last else layout_of(seed).host].append(seed)
    return list(by_host.values())
