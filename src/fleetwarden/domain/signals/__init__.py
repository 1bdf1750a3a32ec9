"""Signal model, validation, attestation and the signals.yml parser."""
