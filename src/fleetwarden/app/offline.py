"""Direct store access for commands while no plane is running. It neither observes nor acts on services."""

from fleetwarden.adapters.files.checkpoints import CheckpointFile
from fleetwarden.adapters.files.folder import ConfigurationFolder
from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.actions.administration import Administration
from fleetwarden.app.incidents.operations import IncidentViews
from fleetwarden.app.ledger.export import LedgerExport
from fleetwarden.app.listing import Lists
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.app.settings import Settings, evidence_age_s
from fleetwarden.app.storage.high_water import HighWaterMark
from fleetwarden.app.storage.operations import EpochOperations, open_migrated
from fleetwarden.app.storage.revocations import TokenRecord
from fleetwarden.app.updates.operations import UpdateOperations
from fleetwarden.controllers.execution.recovery import Recovery
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.config_snapshots import last_good_policy
from fleetwarden.domain.wall_time import follow
from fleetwarden.ports.system import Clock


def configuration_of(settings: Settings, clock: Clock) -> ConfigurationFolder:
    """The configuration folder that these settings name."""
    return ConfigurationFolder(
        clock,
        parsers=providers(),
        registry=settings.fleet_registry_path,
        override=settings.fleet_desired_state_path,
        policy=settings.action_policy_path,
        folder=settings.config_dir,
        freeze_folders=(settings.config_dir, settings.fleet_data_dir),
        generated=settings.generated,
    )


class Offline:
    """Operations on a stopped plane's store."""

    def __init__(self, settings: Settings) -> None:
        clock = SystemClock()
        self.store = open_migrated(settings, clock)
        self._unfollow = follow(self.store.time)
        self._mark = HighWaterMark(settings)
        self.epochs = EpochOperations(self.store)
        self.configuration = configuration = configuration_of(settings, clock)
        observations = ObservationCollector(self.store, [], max_age_s=evidence_age_s(settings))
        recovery = Recovery(
            self.store, configuration, observations, Wakeups(), frozenset, watch_window_s=settings.deploy_watch_window
        )
        self.lists = Lists(self.store)
        self.incidents = IncidentViews(self.store)
        self.updates = UpdateOperations(self.store)
        self.ledger = LedgerExport(self.store, CheckpointFile(settings.fleet_data_dir))
        self.administration = Administration(
            self.store,
            recovery,
            configuration.freeze_file,
            lambda: configuration.current().fleet,
            configuration=configuration,
            record_tokens=lambda: TokenRecord(settings).update(self.store),
        )

    def last_policy(self) -> tuple[str, str]:
        """Return the name and text of the policy that a plane last used, or else of the configuration folder's."""
        in_folder = next(text for text in self.configuration.current().texts if text.kind == "policy")
        policy = self.store.read(last_good_policy) or in_folder
        return policy.name, policy.body

    def close(self) -> None:
        self._mark.advance(self.store)
        self.store.close()
        self._unfollow()
