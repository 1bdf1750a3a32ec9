"""Where a plane keeps the last valid content of its optional files."""

from fleetwarden.adapters.files.last_valid import LastValidCopies
from fleetwarden.app.settings import Settings


def last_valid_copies(settings: Settings) -> LastValidCopies | None:
    """Generated files have none: they are written at each start, and one that is gone was switched off."""
    return None if settings.generated else LastValidCopies(settings.fleet_data_dir, settings.config_dir)
