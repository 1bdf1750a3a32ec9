#!/bin/sh
# Usage: load.sh URL. Six clients each request one answer after another, for two minutes.
end=$(($(date +%s) + 120))
for _ in 1 2 3 4 5 6; do
  while [ "$(date +%s)" -lt "$end" ]; do
    wget -q -O /dev/null --post-data '{"prompt": "Once upon a time", "n_predict": 400, "ignore_eos": true}' "$1/completion" || sleep 1
  done &
done
wait
