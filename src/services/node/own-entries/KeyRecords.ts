/**
 * Records how a machine computes its idempotency keys, so that an edited program refuses to start
 * (`KeyChanges.ts`). It waits until all members compute them alike, because until then a release
 * that adds a key can be rolled back.
 */
import type { Proposal } from "../../../domain/Event.ts"
import type { LeaderState } from "../../../domain/NodeState.ts"
import { firstLevel } from "../../../support/Features.ts"
import { keysName } from "../../machine/compatibility/AnnouncedLayouts.ts"
import * as KeyEntries from "../../machine/encoding/KeyEntries.ts"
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

/** The record of this program's running version. */
interface Own {
  readonly record: KeyEntries.KeyRecord
  readonly announced: string
  readonly bytes: Uint8Array
  /** The latest stored record that equals it. */
  equal?: KeyEntries.KeyRecord
}

export class KeyRecords implements Source {
  readonly #parts: Parts
  #own: Own | undefined
  #appended = { term: 0, index: 0 }

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** Runs for every batch, so it compares each stored record only once. */
  #unrecorded(state: LeaderState): Own | undefined {
    const { delivery, hosted } = this.#parts
    const record = delivery.keyRecordOf(hosted.machine.nodeHooks?.versions?.running() ?? 1)
    const stored = delivery.keys.record
    if (record === undefined || (stored === undefined && Object.keys(record.marks).length === 0)) return undefined
    if (this.#own?.record !== record) {
      this.#own = {
        record,
        announced: keysName(hosted.name, record),
        bytes: hosted.addressed(KeyEntries.recording(record))
      }
    }
    const own = this.#own
    if (stored !== undefined && stored !== own.equal && keysName(hosted.name, stored) === own.announced) {
      own.equal = stored
    }
    const isOnItsWay = this.#appended.term === state.term && this.#appended.index > state.lastApplied
    return isOnItsWay || (stored !== undefined && stored === own.equal) ? undefined : own
  }

  #isPossible(state: LeaderState, { announced, bytes }: Own): boolean {
    const { isFrozen, levels, transport } = this.#parts
    if (levels.titanLevel(state) < firstLevel.keyRecords || isFrozen(bytes)) return false
    const obstacle = findObstacle(transport, {
      members: state.role.progress.keys(),
      announced: transport.supportedMachines(),
      supports: (machines = {}, id) => id === state.id || announced in machines,
      holders: levels.hold.holders(state)
    })
    return obstacle === undefined
  }

  needsBatch(state: LeaderState): boolean {
    const own = this.#parts.delivery.keys.size === 0 ? undefined : this.#unrecorded(state)
    return own !== undefined && this.#isPossible(state, own)
  }

  entriesDue(state: LeaderState, commands: ReadonlyArray<Proposal>, hasAsked: boolean): ReadonlyArray<OwnEntry> {
    const own = this.#unrecorded(state)
    if (own === undefined) return []
    const hasKey = ({ bytes }: Proposal): boolean =>
      KeyEntries.isKeyed(this.#parts.hosted.commandIn(bytes) ?? own.bytes)
    return (hasAsked || commands.some(hasKey)) && this.#isPossible(state, own) ? [{ bytes: own.bytes }] : []
  }

  onAppended({ log, term }: Pick<LeaderState, "log" | "term">): void {
    this.#appended = { term, index: log.lastIndex }
  }
}
