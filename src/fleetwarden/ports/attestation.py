"""Port for authenticating the source of a signal sample."""

from typing import Protocol

from fleetwarden.domain.signals.attestation import SentSample


class SignalAuthenticator(Protocol):
    """Verifies a sample's attestation. Must be thread-safe.

    `fixture` marks a test authenticator that trusts any reference. It is refused for pushed and remote samples.
    """

    fixture: bool

    def problem(self, sample: SentSample) -> str | None:
        """Return why the attestation is invalid, without secrets, or None if it is valid."""
