"""Where a plane keeps the last valid content of its optional files."""

from fleetwarden.adapters.files.last_valid import LastValidCopies
from fleetwarden.app.settings import Settings


def last_valid_copies(settings: Settings) -> LastValidCopies | None:
    """Return the store of last valid file contents, or None if the configuration is generated.

    Generated files are written at each start, and a missing file means that its feature was switched off.
    """
    return None if settings.generated else LastValidCopies(settings.fleet_data_dir, settings.config_dir)
