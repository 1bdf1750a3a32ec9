version: "3.8"

services:
  worker:
    image: ${IMAGE:-busybox:1.37}
    command: [sleep, "86400"]
    init: true
    deploy: {endpoint_mode: dnsrr}

  queue:                      # stands in for a broker's exporter
    image: ${IMAGE:-busybox:1.37}
    command: [sh, -c, "echo jobs_waiting 0 > /tmp/metrics.txt; exec httpd -f -p 8080 -h /tmp"]
    init: true
    ports: [{target: 8080, published: 9180, mode: host}]
    deploy: {endpoint_mode: dnsrr}
