/**
 * This server's result in comparisons (`Comparisons.ts`). A divergence is stored, because the wrong
 * state survives a restart.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import { listPeers, needsSnapshot, type NodeState } from "../../../domain/NodeState.ts"
import { jsonBytes } from "../../machine/encoding/SchemaNotes.ts"
import type { StateHashing } from "../../machine/interface/StateHashing.ts"
import {
  Difference,
  disputeAdvice,
  divergedText,
  repairAdvice,
  type StateComparison
} from "../../status/StateComparison.ts"
import type { Storage } from "../../Storage.ts"

type Notes = Storage["Service"]["verdictNotes"]
type Differences = ReadonlyArray<Difference>

const format = jsonBytes(Schema.Struct({ diverged: Schema.Array(Difference) }))

/** Reads a stored verdict. */
export const readVerdict = <E>(read: Effect.Effect<Uint8Array | undefined, E>): Effect.Effect<Differences, unknown> =>
  Effect.flatMap(read, (bytes) => Effect.try(() => bytes === undefined ? [] : format.decode(bytes).diverged))

type Standing =
  | { readonly _tag: "Uncompared" }
  /** An earlier process had diverged, and this one has not been compared yet. */
  | { readonly _tag: "Remembered"; readonly result: StateComparison }
  | { readonly _tag: "Compared"; readonly result: StateComparison }

const isClean = (result: StateComparison | undefined): boolean =>
  result === undefined || result.diverged.length + result.disputed.length === 0

const lines = {
  diverged: `${divergedText}, so it has stopped serving; ${repairAdvice}`,
  disputed: `the states of the servers differ, and no majority agrees; ${disputeAdvice}`
}

/** Logs the changes of this server's result. */
const announce = Effect.fnUntraced(
  function*(before: StateComparison | undefined, after: StateComparison | undefined, hint?: string) {
    for (const kind of ["diverged", "disputed"] as const) {
      for (const difference of after?.[kind] ?? []) {
        if (before?.[kind].some(({ machine }) => machine === difference.machine)) continue
        yield* Effect.annotateLogs(Effect.logError(hint ? `${lines[kind]}. ${hint}` : lines[kind]), difference)
      }
    }
    if (isClean(after) && !isClean(before)) yield* Effect.logInfo("this server's state no longer differs")
  }
)

export class OwnVerdict {
  readonly #notes: Notes
  readonly #writing = Semaphore.makeUnsafe(1)
  #standing: Standing = { _tag: "Uncompared" }
  /** The content of the latest write, or `undefined` after a failure. */
  #stored: Differences | undefined = []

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
   * Returns the first state of a server with its stored verdict. Drops the verdict if the wrong
   * state is gone, or if no comparison could lift it.
   */
  recall(state: NodeState, hashing: StateHashing | undefined): Effect.Effect<NodeState> {
    return Effect.flatMap(this.#read(), (diverged) => {
      this.#stored = diverged
      const canCompare = hashing !== undefined && state.settings.compareIntervalMs > 0 && listPeers(state).length > 0
      if (diverged === undefined || diverged.length === 0 || !canCompare || needsSnapshot(state)) {
        return Effect.as(this.#store(), state)
      }
      this.#standing = { _tag: "Remembered", result: { index: 0, diverged, disputed: [] } }
      return Effect.as(announce(undefined, this.result), { ...state, diverged: [state.id] })
    }).pipe(Effect.annotateLogs({ node: state.id }))
  }

  /** Takes the result at once, and returns the work that logs and stores it. */
  accept(result: StateComparison, hint?: string): Effect.Effect<void> {
    const before = this.result
    this.#standing = { _tag: "Compared", result }
    return Effect.andThen(announce(before, result, hint), this.#store())
  }

  #read(): Effect.Effect<Differences | undefined> {
    return readVerdict(this.#notes?.read ?? Effect.undefined).pipe(
      Effect.catch(() =>
        Effect.as(Effect.logWarning("cannot read the verdict of the last comparison, so it is dropped"), undefined)
      )
    )
  }

  #store(): Effect.Effect<void> {
    const notes = this.#notes
    const latest = (): Differences => this.result?.diverged ?? []
    if (notes === undefined || Equal.equals(latest(), this.#stored)) return Effect.void
    this.#stored = latest()
    const write = Effect.suspend(() => notes.write(format.encode({ diverged: latest() })))
    return Effect.catch(this.#writing.withPermit(write), ({ message }) => {
      this.#stored = undefined
      return Effect.logWarning(`cannot store the verdict of a comparison, and tries again after the next: ${message}`)
    })
  }
}
