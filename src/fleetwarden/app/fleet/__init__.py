"""Operations on services: status, explain, plan, overrides, logs and versions."""
