# Alertmanager sends firing and resolved alerts to the plane.  The README shows how to create the token.
route: {receiver: fleet, group_by: [alertname], group_wait: 0s, group_interval: 1s, repeat_interval: 4h}
receivers:
  - name: fleet
    webhook_configs:
      - url: http://127.0.0.1:8800/api/fleet/events
        send_resolved: true
        max_alerts: 0
        http_config: {authorization: {credentials_file: ../data/alerts.token}}
