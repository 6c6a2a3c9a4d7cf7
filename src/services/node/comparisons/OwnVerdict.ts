/**
 * Keeps this server's *verdict*: the result of comparing its state with the other servers' states
 * (`Comparisons.ts`). A divergence is stored on disk, because the wrong state survives a restart.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import { listPeers, needsSnapshot, type NodeState } from "../../../domain/NodeState.ts"
import { jsonBytes } from "../../machine/encoding/JsonBytes.ts"
import type { StateHashing } from "../../machine/interface/StateHashing.ts"
import {
  adviceFor,
  Difference,
  disputedText,
  divergedText,
  type StateComparison
} from "../../status/StateComparison.ts"
import type { Storage } from "../../Storage.ts"

type Notes = Storage["Service"]["verdictNotes"]
type Differences = ReadonlyArray<Difference>

const Stored = Schema.Struct({ diverged: Schema.Array(Difference), suspicion: Schema.optionalKey(Schema.String) })
type Stored = typeof Stored.Type

const format = jsonBytes(Stored)

const readStored = <E>(read: Effect.Effect<Uint8Array | undefined, E>): Effect.Effect<Stored, unknown> =>
  Effect.flatMap(read, (bytes) => Effect.try(() => bytes === undefined ? { diverged: [] } : format.decode(bytes)))

/** Reads a stored verdict. */
export const readVerdict = <E>(read: Effect.Effect<Uint8Array | undefined, E>): Effect.Effect<Differences, unknown> =>
  Effect.map(readStored(read), ({ diverged }) => diverged)

type Standing =
  | { readonly _tag: "Uncompared" }
  /** This server had diverged before it restarted, and has not been compared since. */
  | { readonly _tag: "Remembered"; readonly result: StateComparison }
  | { readonly _tag: "Compared"; readonly result: StateComparison }

const isClean = (result: StateComparison | undefined): boolean =>
  result === undefined || result.diverged.length + result.disputed.length === 0

const findings = { diverged: `${divergedText}, so it has stopped serving`, disputed: disputedText }

const toStored = (result: StateComparison | undefined): Stored => {
  const { diverged = [], suspicion } = result ?? {}
  return { diverged, ...(diverged.length > 0 && suspicion !== undefined && { suspicion }) }
}

/** Logs the changes of this server's result. */
const announce = Effect.fnUntraced(
  function*(before: StateComparison | undefined, after: StateComparison | undefined, hint?: string) {
    for (const kind of ["diverged", "disputed"] as const) {
      for (const difference of after?.[kind] ?? []) {
        if (before?.[kind].some(({ machine }) => machine === difference.machine)) continue
        const line = `${findings[kind]}; ${adviceFor(kind, after?.suspicion)}`
        yield* Effect.annotateLogs(Effect.logError(hint ? `${line}. ${hint}` : line), difference)
      }
    }
    if (isClean(after) && !isClean(before)) yield* Effect.logInfo("this server's state no longer differs")
  }
)

export class OwnVerdict {
  readonly #notes: Notes
  readonly #writing = Semaphore.makeUnsafe(1)
  #standing: Standing = { _tag: "Uncompared" }
  /**
   * The verdict that was last written to disk or read from it, so that an unchanged one isn't
   * written again. It is `undefined` after a failed write.
   */
  #stored: Stored | undefined = { diverged: [] }

  constructor(notes: Notes) {
    this.#notes = notes
  }

  get result(): StateComparison | undefined {
    return this.#standing._tag === "Uncompared" ? undefined : this.#standing.result
  }

  get isCompared(): boolean {
    return this.#standing._tag === "Compared"
  }

  get isClean(): boolean {
    return isClean(this.result)
  }

  /**
   * Adds the stored verdict to the state of a starting server. Drops the verdict if the server is
   * waiting for a snapshot, which replaces the wrong state anyway. Also drops it if the server
   * can't take part in comparisons, because nothing could then clear it.
   */
  recall(state: NodeState, hashing: StateHashing | undefined): Effect.Effect<NodeState> {
    return Effect.flatMap(this.#read(), (stored) => {
      this.#stored = stored
      const canCompare = hashing !== undefined && state.settings.compareIntervalMs > 0 && listPeers(state).length > 0
      if (stored === undefined || stored.diverged.length === 0 || !canCompare || needsSnapshot(state)) {
        return Effect.as(this.#store(), state)
      }
      this.#standing = { _tag: "Remembered", result: { index: 0, ...stored, disputed: [] } }
      return Effect.as(announce(undefined, this.result), { ...state, diverged: [state.id] })
    }).pipe(Effect.annotateLogs({ node: state.id }))
  }

  /** Updates `result` immediately, and returns the effect that logs and stores it. */
  accept(given: StateComparison, hint?: string): Effect.Effect<void> {
    const before = this.result
    // If this server had diverged already, keep the probable cause (`suspicion`) that was found
    // then. A new guess would blame the server that has restarted last, but a restart after the
    // divergence can't have caused it.
    const isKnown = before !== undefined && before.diverged.length > 0 && given.diverged.length > 0
    const result = isKnown
      ? { index: given.index, disputed: given.disputed, ...toStored({ ...before, diverged: given.diverged }) }
      : given
    this.#standing = { _tag: "Compared", result }
    return Effect.andThen(announce(before, result, hint), this.#store())
  }

  #read(): Effect.Effect<Stored | undefined> {
    return readStored(this.#notes?.read ?? Effect.undefined).pipe(
      Effect.catch(() =>
        Effect.as(Effect.logWarning("cannot read the verdict of the last comparison, so it is dropped"), undefined)
      )
    )
  }

  #store(): Effect.Effect<void> {
    const notes = this.#notes
    const latest = (): Stored => toStored(this.result)
    if (notes === undefined || Equal.equals(latest(), this.#stored)) return Effect.void
    this.#stored = latest()
    const write = Effect.suspend(() => notes.write(format.encode(latest())))
    return Effect.catch(this.#writing.withPermit(write), ({ message }) => {
      this.#stored = undefined
      return Effect.logWarning(`cannot store the verdict of a comparison, and tries again after the next: ${message}`)
    })
  }
}
