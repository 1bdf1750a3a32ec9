"""OpenTelemetry traces of settled actions.

Spans are built from the stored records, so a trace survives an approval that takes hours or a change of leader, and the
action path never waits for a collector.
"""

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.trace import StatusCode, set_span_in_context

from fleetwarden.app.listing import Tail
from fleetwarden.domain.actions import ActionDecision, ActionExecution
from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.stores import Store, Tx

PATH = "/v1/traces"


class ActionTraces:
    """Exports to the OTLP/HTTP collector at `endpoint`."""

    def __init__(self, store: Store, endpoint: str) -> None:
        exporter = OTLPSpanExporter(endpoint.rstrip("/").removesuffix(PATH) + PATH, timeout=5)
        self._store = store
        self._tail = Tail(store, "executions")
        self._provider = TracerProvider(resource=Resource.create({"service.name": "fleetwarden"}))
        self._provider.add_span_processor(BatchSpanProcessor(exporter))
        self._tracer = self._provider.get_tracer("fleetwarden")

    def run(self) -> None:
        for execution in self._tail.rows():
            self._export_trace(execution)

    def close(self) -> None:
        self._provider.shutdown()

    def _export_trace(self, execution: ActionExecution) -> None:
        def read(tx: Tx) -> tuple[ActionDecision, Micros | None]:
            decision = tx.decisions.get(execution.decision_seq)
            approval = decision.approval_seq
            return decision, None if approval is None else tx.approvals.get(approval).created_at

        decision, queued_at = self._store.read(read)
        proposed_at = queued_at or decision.at
        attributes = {
            "fleetwarden.action": execution.id,
            "fleetwarden.decision": decision.id,
            "fleetwarden.service": execution.target,
            "fleetwarden.source": str(execution.source),
            "fleetwarden.rule": decision.rule_source,
            "fleetwarden.outcome": execution.state.value,
        }
        root = self._tracer.start_span(str(execution.kind), attributes=attributes, start_time=proposed_at * 1000)
        for name, start, end in (
            ("decide", proposed_at, proposed_at),
            ("approve", queued_at, decision.at),
            ("fence", decision.at, execution.started_at),
            ("actuate", execution.started_at, execution.finished_at),
            ("settle", execution.finished_at, execution.at),
        ):
            if start is not None and end is not None:
                span = self._tracer.start_span(name, set_span_in_context(root), start_time=start * 1000)
                span.end(max(start, end) * 1000)
        if not execution.ok:
            root.set_status(StatusCode.ERROR, execution.code)
        root.end(execution.at * 1000)
