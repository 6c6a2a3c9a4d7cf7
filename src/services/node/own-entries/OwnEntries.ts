/**
 * The entries that a leader writes without a client, such as the time. Each kind comes from a
 * `Source`, and the order of the sources is the order of their entries in the log. The turn loop
 * puts these entries before the commands of a batch, and the core gets both as one `Propose` event.
 */
import { constTrue } from "effect/Function"
import { type EntryId, origin, type Term } from "../../../domain/Entry.ts"
import type { Event, Proposal, ReadBy } from "../../../domain/Event.ts"
import { isLeader, type LeaderState, type NodeState } from "../../../domain/NodeState.ts"
import { isSettled } from "../cluster/Leadership.ts"
import * as BatchTimes from "./BatchTimes.ts"

/** The pause before a source whose entries were not appended may ask for another batch. */
export const retryMs = 100

export type OwnEntry = Pick<Proposal, "bytes" | "isPrefix">

/**
 * The refusal of a command that not all members can apply yet. "Soon" lets the client try again.
 * Bytes are a reply that names the members to upgrade. `undefined` means no refusal.
 */
export type TooNew = Uint8Array | "Soon" | undefined

export interface Source {
  /**
   * Returns true to ask for a batch even if no client sends a command. The leader calls it after
   * each turn of its main loop, but only once it has applied both the entries of earlier terms and
   * the previous batch that this source asked for.
   */
  readonly needsBatch?: (state: LeaderState) => boolean
  /**
   * Returns the entries that precede `commands`. "TooEarly" refuses these commands, because they
   * need an entry that can't be written yet. `hasAsked` is true if the source has asked for this
   * batch.
   */
  readonly entriesDue: (
    state: LeaderState,
    commands: ReadonlyArray<Proposal>,
    hasAsked: boolean
  ) => ReadonlyArray<OwnEntry> | "TooEarly"
  /** Called when the entries from `entriesDue` have been appended to the log. */
  readonly onAppended?: (state: NodeState, hasAsked: boolean) => void
  /** Returns the reply to a command that must stay out of the log, such as a forged entry. */
  readonly refusalOf?: (command: Uint8Array) => Uint8Array | undefined
  /**
   * Returns true if a refused command has the right types, and fails only a filter of this
   * program's schema. An earlier leader with other filters may then have accepted an attempt of the
   * same command.
   */
  readonly failsOnlyChecks?: (command: Uint8Array) => boolean
  /** Refuses a command that needs an entry which not all members can apply. */
  readonly tooNew?: (state: LeaderState, command: Uint8Array) => TooNew
  /** Returns a command with the same meaning, to be tried in place of one that is too new. */
  readonly substitute?: (state: LeaderState, command: Uint8Array) => Uint8Array | undefined
  /**
   * Returns the placeholder to append instead of a session's command that `tooNew` has refused.
   * Such a command still goes through the log, because an earlier attempt may have been applied. No
   * server applies the placeholder.
   */
  readonly voided?: (command: Uint8Array) => Uint8Array
  /** Returns true if reads must be refused until an entry of this source is applied. */
  readonly refusesReads?: (state: NodeState, by: ReadBy) => boolean
}

/** A source, and the batches that it has asked for. */
interface Slot {
  readonly source: Source
  /** The term in which the source has asked for a batch, until that batch is formed. */
  askedTerm: Term | undefined
  retryAtMs: number
  /** The last entry that this source got into the log, in the latest batch that it asked for. */
  appended: EntryId
}

export interface Batch {
  readonly proposals: ReadonlyArray<Proposal>
  /** The sources with entries in the batch, and the index that the last entry of each would get. */
  readonly shares: ReadonlyArray<{ readonly slot: Slot; readonly index: number; readonly hasAsked: boolean }>
}

/** The request id of the leader's own entries, for which no caller waits. */
const withoutCaller = 0

export interface PackProposal extends Proposal {
  readonly parts: ReadonlyArray<Uint8Array>
}

const isPack = (proposal: Proposal): proposal is PackProposal => "parts" in proposal

/** Sources examine the commands of a batch, so they get the parts of a pack one by one. */
const withParts = (proposals: ReadonlyArray<Proposal>): ReadonlyArray<Proposal> => {
  const all: Array<Proposal> = []
  for (const proposal of proposals) {
    const { requestId, sequenced } = proposal
    if (!isPack(proposal)) all.push(proposal)
    else for (const bytes of proposal.parts) if (bytes.length > 0) all.push({ requestId, bytes, sequenced })
  }
  return all
}

export class OwnEntries {
  readonly #slots: ReadonlyArray<Slot>
  readonly #offer: (event: Event) => void
  readonly #batchClock: BatchTimes.BatchClock | undefined
  readonly #mayBegin: (state: NodeState) => boolean

  /** No source may ask for a batch until `mayBegin` returns true. */
  constructor(
    sources: ReadonlyArray<Source>,
    offer: (event: Event) => void,
    batchClock?: BatchTimes.BatchClock,
    mayBegin: (state: NodeState) => boolean = constTrue
  ) {
    this.#mayBegin = mayBegin
    this.#slots = sources.map((source) => ({ source, askedTerm: undefined, retryAtMs: -Infinity, appended: origin }))
    this.#offer = offer
    this.#batchClock = batchClock
  }

  /**
   * Asks the sources whether they need a batch. If one does, this method offers a `Propose` event
   * without proposals, which makes the turn loop form a batch. Called after each turn.
   */
  observe(state: NodeState, nowMs: number): void {
    if (!isLeader(state) || !isSettled(state) || !this.#mayBegin(state)) return
    for (const slot of this.#slots) {
      const isUnapplied = slot.appended.term === state.term && slot.appended.index > state.lastApplied
      if (isUnapplied || nowMs < slot.retryAtMs || slot.source.needsBatch?.(state) !== true) continue
      slot.askedTerm = state.term
      slot.retryAtMs = nowMs + retryMs
      this.#offer({ _tag: "Propose", proposals: [] })
    }
  }

  /** Puts the entries that are due before `commands`. */
  batchOf(state: NodeState, commands: ReadonlyArray<Proposal>): Batch | "TooEarly" {
    if (!isLeader(state)) return { proposals: commands, shares: [] }
    const timeMs = this.#batchClock?.(state.id)
    const own: Array<Proposal> = timeMs === undefined ? [] : [{ requestId: withoutCaller, ...BatchTimes.entry(timeMs) }]
    const shares: Array<Batch["shares"][number]> = []
    const unpacked = commands.some(isPack) ? withParts(commands) : commands
    for (const slot of this.#slots) {
      const hasAsked = slot.askedTerm === state.term
      slot.askedTerm = undefined
      const entries = slot.source.entriesDue(state, unpacked, hasAsked)
      if (entries === "TooEarly") return entries
      for (const entry of entries) own.push({ requestId: withoutCaller, sequenced: undefined, ...entry })
      if (entries.length > 0) shares.push({ slot, index: state.log.lastIndex + own.length, hasAsked })
      // The source asked for this batch but has no entry any more, for example because a timer was
      // cancelled. Let it ask again at once, so that the next timer is not delayed.
      else if (hasAsked) slot.retryAtMs = -Infinity
    }
    // Leave out the entry with the batch's time (`BatchTimes.ts`) if it would be the only one.
    if (shares.length + commands.length === 0) return { proposals: commands, shares }
    return { proposals: own.length === 0 ? commands : [...own, ...commands], shares }
  }

  /**
   * Tells the sources which of their entries were appended. `state` is the state after the core has
   * handled the batch. The core may have accepted only the batch's first entries.
   */
  onProposed({ shares }: Batch, state: NodeState): void {
    for (const { hasAsked, index, slot } of shares) {
      if (index > state.log.lastIndex) return
      if (hasAsked) {
        slot.appended = { term: state.term, index: state.log.lastIndex }
        slot.retryAtMs = -Infinity
      }
      slot.source.onAppended?.(state, hasAsked)
    }
  }

  refusalOf(command: Uint8Array): Uint8Array | undefined {
    let reply: Uint8Array | undefined
    for (const { source } of this.#slots) reply ??= source.refusalOf?.(command)
    return reply
  }

  failsOnlyChecks(command: Uint8Array): boolean {
    return this.#slots.some(({ source }) => source.failsOnlyChecks?.(command) === true)
  }

  tooNew(state: LeaderState, command: Uint8Array): TooNew {
    let refusal: TooNew
    for (const { source } of this.#slots) refusal ??= source.tooNew?.(state, command)
    return refusal
  }

  substitute(state: LeaderState, command: Uint8Array): Uint8Array | undefined {
    let found: Uint8Array | undefined
    for (const { source } of this.#slots) found ??= source.substitute?.(state, command)
    return found
  }

  voided(command: Uint8Array): Uint8Array {
    return this.#slots.reduce((bytes, { source }) => source.voided?.(bytes) ?? bytes, command)
  }

  refusesReads(state: NodeState, by: ReadBy): boolean {
    for (const { source } of this.#slots) if (source.refusesReads?.(state, by) === true) return true
    return false
  }
}
