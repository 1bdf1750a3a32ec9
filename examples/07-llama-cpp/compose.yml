# A llama.cpp server that the plane scales. Clients on its network reach all replicas as http://llama:8080.
name: inference

services:
  llama:
    image: ghcr.io/ggml-org/llama.cpp:server
    command: [--model, /models/model.gguf, --host, 0.0.0.0, --port, "8080", --metrics, --parallel, "2", --threads, "1"]
    volumes: ["./models:/models:ro"]
    expose: ["8080"]
    healthcheck: {test: [CMD, curl, -fs, "http://127.0.0.1:8080/health"], interval: 5s, start_period: 10m}
    restart: unless-stopped
    labels:
      fleetwarden.autoscale: "1-3 requests=2"
