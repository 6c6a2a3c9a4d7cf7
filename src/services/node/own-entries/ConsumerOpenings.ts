/**
 * Registers the consumers of the leader's program that the machine doesn't know. Their entries
 * precede the commands of the next batch, so a new consumer misses no event of this leader.
 */
import type { LeaderState, NodeState } from "../../../domain/NodeState.ts"
import { firstLevel } from "../../../support/Features.ts"
import { eventsName } from "../../machine/compatibility/AnnouncedLayouts.ts"
import * as ConsumerEntries from "../../machine/encoding/ConsumerEntries.ts"
import type { LocalConsumer } from "../../machine/interface/LocalConsumers.ts"
import type { Delivery, Hosted } from "../../machine/interface/NodeHooks.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import { findObstacle } from "../cluster/MemberSupport.ts"
import type { NodeBase } from "../NodePart.ts"
import type { OwnEntry, Source } from "./OwnEntries.ts"

interface Parts extends Pick<NodeBase, "transport"> {
  readonly hosted: Hosted
  readonly delivery: Delivery
  readonly levels: FeatureLevels
  /** Returns true while a switch of versions keeps this entry out of the log. */
  readonly isFrozen: (entry: Uint8Array) => boolean
}

const none: ReadonlyArray<OwnEntry> = []

export class ConsumerOpenings implements Source {
  readonly #parts: Parts
  /** The end of the batch with the latest entries. Until it is applied, they aren't repeated. */
  #appended = { term: 0, index: 0 }

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /**
   * A member without the schema of events keeps none, and would lack them as the next leader. But
   * every delay loses the events of a consumer that starts "now". So the leader doesn't wait for a
   * member that is down, nor for one that holds upgrades.
   */
  #lacksEvents(state: LeaderState): string | undefined {
    const { hosted: { machine: { nodeHooks }, name }, transport } = this.#parts
    const running = nodeHooks?.versions?.running() ?? 1
    const own = nodeHooks?.versionSchemas?.all.find(({ version }) => version === running)
    if (own?.schemas.event === undefined) return `the running version ${running} of its machine has no events`
    const obstacle = findObstacle(transport, {
      members: state.role.progress.keys(),
      announced: transport.supportedMachines(),
      supports: (machines) => machines === undefined || eventsName(name, running) in machines,
      holders: []
    })
    return obstacle && `not every member has the machine's events: ${obstacle.advice}`
  }

  /** Returns the reason why no consumer can begin yet. It is empty if that is about to change. */
  #findWait(state: LeaderState): string | undefined {
    const { hosted, levels } = this.#parts
    if (levels.titanLevel(state) < firstLevel.consumers) {
      const obstacle = levels.obstacleToTitanLevel(state, firstLevel.consumers)
      return obstacle === undefined ? "" : `it needs feature level ${firstLevel.consumers}: ${obstacle.advice}`
    }
    return hosted.isOpen() ? this.#lacksEvents(state) : "its machine takes no commands until every member has it"
  }

  #entriesOf(state: LeaderState, unknown: ReadonlyArray<LocalConsumer>): ReadonlyArray<OwnEntry> {
    const { delivery, hosted, isFrozen } = this.#parts
    const wait = this.#findWait(state)
    return unknown.flatMap((consumer) => {
      const { drops, name, start, version } = consumer
      // The operator may have dropped it to let the switch happen. New events would block it again.
      const reason = wait ?? (drops > 0 ? delivery.switchAwaitedBy(version) : undefined)
      consumer.waitsBecause = reason || undefined
      // After a drop, "oldest" means the first event after the drop.
      const bytes = hosted.addressed(
        ConsumerEntries.encode({ _tag: "Open", name, start: drops > 0 ? "oldest" : start })
      )
      return reason !== undefined || isFrozen(bytes) || hosted.isUndeclared() ? [] : [{ bytes }]
    })
  }

  needsBatch(state: LeaderState): boolean {
    return this.entriesDue(state).length > 0
  }

  entriesDue(state: LeaderState): ReadonlyArray<OwnEntry> {
    const unknown = this.#parts.delivery.consumers.listUnknown()
    if (unknown.length === 0) return none
    const isUnapplied = this.#appended.term === state.term && this.#appended.index > state.lastApplied
    return isUnapplied ? none : this.#entriesOf(state, unknown)
  }

  onAppended({ log, term }: NodeState): void {
    this.#appended = { term, index: log.lastIndex }
  }
}
