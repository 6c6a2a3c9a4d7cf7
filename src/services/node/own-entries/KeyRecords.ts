/**
 * Writes into the log how a machine computes its idempotency keys. A procedure's `primaryKey`
 * function derives the key from a command. A program in which that function was edited would not
 * recognize a repeated command, and would apply it twice. With this record, such a program refuses
 * to start (`KeyChanges.ts`).
 *
 * The program's previous release would refuse to start too, if it lacks a `primaryKey` that the
 * record lists. To keep a rollback possible, the leader writes the record only once all members
 * compute the keys alike, and leaves out a procedure whose key no command has used yet.
 */
import type { Proposal } from "../../../domain/Event.ts"
import type { LeaderState } from "../../../domain/NodeState.ts"
import { keysName } from "../../machine/compatibility/AnnouncedLayouts.ts"
import * as KeyEntries from "../../machine/encoding/KeyEntries.ts"
import type { Delivery, Hosted } from "../../machine/interface/NodeHooks.ts"
import { findObstacle } from "../cluster/MemberSupport.ts"
import type { UpgradeHold } from "../cluster/UpgradeHold.ts"
import type { NodeBase } from "../NodePart.ts"
import type { OwnEntry, Source } from "./OwnEntries.ts"

interface Parts extends Pick<NodeBase, "transport"> {
  readonly hosted: Hosted
  readonly delivery: Delivery
  readonly hold: UpgradeHold
  /** Returns true while `entry` must wait, because its machine is switching to another version. */
  readonly isFrozen: (entry: Uint8Array) => boolean
}

/**
 * This program's record of its keys, as an entry (`bytes`). A member shows that it computes all
 * keys in the same way by including the name `announced` in its list of supported machines.
 */
interface Own {
  readonly announced: string
  readonly bytes: Uint8Array
}

/** Caches the result of `#compare` (`own`), together with the inputs from which it was computed. */
interface Compared {
  readonly record: KeyEntries.KeyRecord
  readonly stored: KeyEntries.KeyRecord | undefined
  readonly used: number
  readonly hasKeys: boolean
  readonly own: Own | undefined
}

export class KeyRecords implements Source {
  readonly #parts: Parts
  #compared: Compared | undefined
  #appended = { term: 0, index: 0 }

  constructor(parts: Parts) {
    this.#parts = parts
  }

  #compare(record: KeyEntries.KeyRecord): Own | undefined {
    const { delivery: { keys: { record: stored, size }, usedKeys }, hosted } = this.#parts
    // If keys are stored but this version of the machine has no record yet, nothing says which
    // procedures the keys belong to. So treat the keys of all procedures as used.
    const known = (stored?.version === record.version ? stored : size > 0 ? record : undefined)?.marks ?? {}
    const marks = Object.entries(record.marks).filter(([tag, mark]) =>
      usedKeys.has(tag) || Object.hasOwn(known, tag) || (mark !== "" && Object.values(known).includes(mark))
    )
    const next = { version: record.version, marks: Object.fromEntries(marks) }
    const isStored = stored === undefined
      ? marks.length === 0
      : keysName(hosted.name, stored) === keysName(hosted.name, next)
    if (isStored) return undefined
    return { announced: keysName(hosted.name, record), bytes: hosted.addressed(KeyEntries.recording(next)) }
  }

  /**
   * Returns the record that the log still lacks, if any. This runs for every batch, so it reuses
   * the last comparison until one of its inputs changes.
   */
  #unrecorded(state: LeaderState): Own | undefined {
    const { delivery: { keyRecordOf, keys, usedKeys: { size: used } }, hosted } = this.#parts
    const record = keyRecordOf(hosted.machine.nodeHooks?.versions?.running() ?? 1)
    const isOnItsWay = this.#appended.term === state.term && this.#appended.index > state.lastApplied
    if (record === undefined || isOnItsWay) return undefined
    const stored = keys.record
    const hasKeys = keys.size > 0
    const last = this.#compared
    if (last?.record === record && last.stored === stored && last.used === used && last.hasKeys === hasKeys) {
      return last.own
    }
    this.#compared = { record, stored, used, hasKeys, own: this.#compare(record) }
    return this.#compared.own
  }

  #isPossible(state: LeaderState, { announced, bytes }: Own): boolean {
    const { hold, isFrozen, transport } = this.#parts
    if (isFrozen(bytes)) return false
    const obstacle = findObstacle(transport, {
      members: state.role.progress.keys(),
      announced: transport.supportedMachines(),
      supports: (machines = {}, id) => id === state.id || announced in machines,
      holders: hold.holders(state)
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
