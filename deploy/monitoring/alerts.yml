# Prometheus alert rules for the plane itself. They assume the scrape job "fleetwarden".
groups:
  - name: fleetwarden
    rules:
      - alert: FleetwardenDown
        expr: absent(up{job="fleetwarden"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "No fleetwarden plane can be scraped."}
      - alert: FleetwardenNotReady
        expr: fleetwarden_up == 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "The plane is not ready. Run fleetwarden doctor."}
      - alert: FleetwardenStoreUnavailable
        expr: fleetwarden_store_up == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The store cannot be read, so no action can run."}
      - alert: FleetwardenDependencyUnhealthy
        expr: fleetwarden_dependency_healthy == 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.dependency }} is unhealthy. Run fleetwarden doctor."}
      - alert: FleetwardenControllerFailing
        expr: increase(fleetwarden_controller_failures_total[10m]) > 3
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.controller }} keeps failing. See plane.log."}
      - alert: FleetwardenOutcomeUnknown
        expr: max by (job) (fleetwarden_actions_open{state="recovery_pending"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "An action has an unknown outcome and blocks its service. Run fleetwarden recover list."}
      - alert: FleetwardenCircuitBreakerOpen
        expr: max by (job) (fleetwarden_storm_breakers_open) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Many services are failing, and automatic repair is paused."}
      - alert: FleetwardenApprovalsPending
        expr: max by (job) (fleetwarden_approvals_waiting) > 0
        for: 30m
        labels: {severity: warning}
        annotations: {summary: "Approvals have been pending for 30 minutes."}
      - alert: FleetwardenNotificationsStuck
        expr: fleetwarden_messages_oldest_waiting_seconds > 600
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Notifications to {{ $labels.target }} are not being delivered."}
