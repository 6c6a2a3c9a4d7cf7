/**
 * Registers each event consumer that the leader's program has, but the replicated state doesn't
 * know yet. The entry that does so *opens* the consumer. That entry precedes the commands of the
 * next batch, so a new consumer misses none of the events that this leader's commands emit.
 */
import type { LeaderState } from "../../../domain/NodeState.ts"
import { eventsName } from "../../machine/compatibility/AnnouncedLayouts.ts"
import * as ConsumerEntries from "../../machine/encoding/ConsumerEntries.ts"
import type { LocalConsumer } from "../../machine/interface/LocalConsumers.ts"
import type { Delivery, Hosted } from "../../machine/interface/NodeHooks.ts"
import { findObstacle } from "../cluster/MemberSupport.ts"
import type { NodeBase } from "../NodePart.ts"
import type { OwnEntry, Source } from "./OwnEntries.ts"

interface Parts extends Pick<NodeBase, "transport"> {
  readonly hosted: Hosted
  readonly delivery: Delivery
  /** Returns true while `entry` must wait, because its machine is switching to another version. */
  readonly isFrozen: (entry: Uint8Array) => boolean
}

const none: ReadonlyArray<OwnEntry> = []

export class ConsumerOpenings implements Source {
  readonly #parts: Parts

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /**
   * Returns the reason to wait if some member's program has no schema for the machine's events.
   * Such a member keeps no events, so the consumer would miss them if that member became the
   * leader.
   *
   * Waiting has a price too: a consumer that starts "now" never gets the events that are emitted
   * while it waits. So unlike other new kinds of entries, the opening doesn't wait for members with
   * the option `holdUpgrades`. Nor does it wait for a member that is down, because that member
   * finds out later that it lacks events (`Progress.since`).
   */
  #findLackOfEvents(state: LeaderState): string | undefined {
    const { hosted: { machine: { nodeHooks }, name }, transport } = this.#parts
    const running = nodeHooks?.versions?.running() ?? 1
    const own = nodeHooks?.versionSchemas?.all.find(({ version }) => version === running)
    if (own?.schemas.event === undefined) return `version ${running} of its machine has no events: finish the switch`
    const obstacle = findObstacle(transport, {
      members: state.role.progress.keys(),
      announced: transport.supportedMachines(),
      supports: (machines, id) => id === state.id || machines === undefined || eventsName(name, running) in machines,
      holders: []
    })
    return obstacle && `not every member has the machine's events: ${obstacle.advice}`
  }

  #entriesOf(state: LeaderState, unknown: ReadonlyArray<LocalConsumer>): ReadonlyArray<OwnEntry> {
    const { delivery, hosted, isFrozen } = this.#parts
    const reason = hosted.isOpen() ? this.#findLackOfEvents(state) : "not every member has its machine yet"
    return unknown.flatMap((consumer) => {
      const { name, version, wasDropped } = consumer
      // The consumer's unhandled events have blocked a switch of versions, and the operator has
      // dropped it for that reason. If it began again before the switch, new events would block the
      // switch again.
      const awaitsSwitch = wasDropped && delivery.awaitsSwitch(version) && delivery.consumers.haveBlockedSwitch
      consumer.waitsBecause = reason ?? (awaitsSwitch ? `it begins again with version ${version}` : undefined)
      // A consumer that the operator has dropped must get all events since the drop, even if it was
      // declared with "now". So open it with "oldest": for a dropped consumer, the machine takes
      // that to mean the position of the drop.
      const start = wasDropped ? "oldest" : consumer.start
      const bytes = hosted.addressed(ConsumerEntries.encode({ _tag: "Open", name, start }))
      const isDue = consumer.waitsBecause === undefined && !isFrozen(bytes) && !hosted.isUndeclared()
      return isDue ? [{ bytes }] : []
    })
  }

  needsBatch(state: LeaderState): boolean {
    return this.entriesDue(state).length > 0
  }

  /**
   * Returns the entries that open new consumers. Every batch repeats such an entry until it is
   * applied. That is harmless, because the machine ignores a repetition.
   */
  entriesDue(state: LeaderState): ReadonlyArray<OwnEntry> {
    const unknown = this.#parts.delivery.consumers.listUnknown()
    return unknown.length === 0 ? none : this.#entriesOf(state, unknown)
  }
}
