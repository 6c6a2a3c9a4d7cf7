/** Metrics of users' state machines: their idempotency keys, and the consumers of their events. */
import type { ConsumerStatus } from "../../services/status/OwnMachine.ts"
import { unnamed } from "../../services/status/StateComparison.ts"
import { gauge, type Metric } from "./Metric.ts"

/**
 * Only the leader reports consumers, because it runs them and its backlog limit is the one that
 * applies.
 */
const ofConsumers = (name: string, help: string, value: (consumer: ConsumerStatus) => number): Metric =>
  gauge(
    name,
    help,
    ({ status: { ownMachines = [], role } }) =>
      (role === "Leader" ? ownMachines : []).flatMap(({ consumers = [], machine = unnamed }) =>
        consumers.map((one) => ({ labels: { machine, consumer: one.name }, value: value(one) }))
      ),
    "machine",
    "consumer"
  )

export const all: ReadonlyArray<Metric> = [
  gauge(
    "titan_idempotency_keys",
    "The idempotency keys that a state machine keeps",
    ({ status: { ownMachines = [] } }) =>
      ownMachines.map(({ keys = 0, machine = unnamed }) => ({ labels: { machine }, value: keys })),
    "machine"
  ),
  ofConsumers(
    "titan_consumer_backlog_events",
    "On the leader: the events that a consumer has not handled",
    ({ backlog }) => backlog
  ),
  ofConsumers(
    "titan_consumer_backlog_bytes",
    "On the leader: the size of these events",
    ({ backlogBytes }) => backlogBytes
  ),
  ofConsumers(
    "titan_consumer_backlog_max_bytes",
    "On the leader: the size at which it refuses the commands of the consumer's machine",
    ({ backlogBytesMax }) => backlogBytesMax
  ),
  ofConsumers(
    "titan_consumer_failures",
    "On the leader: the failed attempts of a consumer at its next event; `titan status` shows the last error",
    ({ failures = 0 }) => failures
  ),
  ofConsumers(
    "titan_consumer_position_index",
    "On the leader: the log index up to which a consumer has handled all events",
    ({ position }) => position
  )
]
