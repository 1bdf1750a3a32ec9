name: shop

services:
  web:
    image: ${IMAGE:-busybox:1.37}
    command: [sh, -c, "echo ok > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
    init: true
    scale: 2
    labels: {autoheal: "true"}
    healthcheck:
      test: wget -qO- http://127.0.0.1:8080/
      interval: 1s
      retries: 2
