/**
 * Checks linearizability against the known order of the log: the order in which commands were
 * applied must explain every answer and respect real time. This works for any state machine and
 * takes time linear in the history, because nothing is searched. Without a log,
 * `Linearizability.ts` searches for such an order.
 *
 * Each finding begins with the name of a property. "Linearizability" means that a client got an
 * answer that the log's order doesn't explain, or that this order contradicts real time.
 */
import type { LogIndex } from "../../domain/Entry.ts"
import { describe } from "../../services/machine/encoding/Reply.ts"
import type { Reducer } from "../../services/StateMachine.ts"
import { bugIn, type IsRefusal } from "../rules/Bugs.ts"
import type { Outcome } from "./Outcome.ts"
import { type Applied, attempted, type OnRun, replay, type Replayed } from "./Replay.ts"

export type { Applied }

export type Request<C, Q> =
  | { readonly _tag: "Command"; readonly command: C }
  | { readonly _tag: "Query"; readonly query: Q }

/** One request, and its outcome as far as the client knows it. Times are in ns on one clock. */
export interface Recorded<C, R, Q, A> {
  readonly id: number
  readonly client: number
  readonly request: Request<C, Q>
  readonly outcome: Outcome<R | A>
  readonly call: number
  /** `undefined`: no return was observed. */
  readonly return: number | undefined
}

/** A read that a server answered from its applied state, with the index of that state. */
export interface StaleRead<Q, A> {
  readonly query: Q
  readonly answer: A
  readonly appliedIndex: LogIndex
}

/**
 * A position in the log's order, counted in commands (0 is before the first). `what` describes the
 * request whose answer proved that the log had reached this position.
 */
interface Seen {
  readonly position: number
  readonly what: string
}

export interface Options<S, C, R, Q, A> {
  readonly reducer: Reducer<S, C, R, Q, A>
  /**
   * Every command that a client ever sent, by the id of its request. The log may contain commands
   * that are not answered yet.
   */
  readonly commands: ReadonlyMap<number, C>
  readonly log: ReadonlyArray<Applied>
  readonly history: ReadonlyArray<Recorded<C, R, Q, A>>
  readonly stale?: ReadonlyArray<StaleRead<Q, A>>
  /** See `Workload.start`. */
  readonly completeUpTo?: ((index: number) => number) | undefined
  readonly isSame: (answer: R | A, expected: R | A) => boolean
  readonly isRefusal?: IsRefusal
  readonly onRun?: OnRun | undefined
  readonly format: (value: unknown) => string
}

class Judge<S, C, R, Q, A> {
  readonly found: Array<string> = []
  readonly #options: Options<S, C, R, Q, A>
  readonly #replayed: ReadonlyArray<Replayed<S, R>>
  readonly #positions = new Map<number, number>()
  /** The earliest log position at which every request that has returned so far has taken effect. */
  #floor: Seen = { position: 0, what: "the start" }
  /** The value of `#floor` when each request was called. The request can't take effect earlier. */
  readonly #floorAtCall = new Map<number, Seen>()

  constructor(options: Options<S, C, R, Q, A>) {
    this.#options = options
    let bug: string | undefined
    this.#replayed = replay(options.reducer, options.log, options.commands, (...thrown) => {
      bug ??= bugIn(options.isRefusal, ...thrown)?.message
    }, options.onRun)
    for (const { elapsedMs, id, index, timeMs } of options.log) {
      if ((timeMs ?? elapsedMs) === undefined && !options.commands.has(id)) {
        this.found.push(`every command in the log comes from a client: entry ${index} does not`)
      }
    }
    const first = options.log.find(({ id }) => options.commands.has(id))
    if (first !== undefined && this.#replayed.length === 0) this.#explainFailure(first)
    if (bug !== undefined) this.found.push(bug)
    for (const [i, { id, index }] of this.#replayed.entries()) {
      if (id === undefined) continue
      if (this.#positions.has(id)) {
        this.found.push(`a command is applied at most once: request ${id} again, as entry ${index}`)
      } else this.#positions.set(id, i + 1)
    }
  }

  /**
   * Reports that the reducer's `apply` has thrown for every command, with this command's error as
   * an example. Such a run would otherwise pass without checking anything.
   */
  #explainFailure({ id, index, term }: Applied): void {
    const { commands, format, reducer } = this.#options
    const command = commands.get(id) as C
    try {
      reducer.apply(reducer.initial, command, { index, term })
    } catch (error) {
      this.found.push(
        `some command succeeds: apply throws at every command, such as ${format(command)}: ${describe(error)}`
      )
    }
  }

  called(recorded: Recorded<C, R, Q, A>): void {
    this.#floorAtCall.set(recorded.id, this.#floor)
  }

  returned(recorded: Recorded<C, R, Q, A>): void {
    const floor = this.#floorAtCall.get(recorded.id) ?? this.#floor
    const position = recorded.request._tag === "Command"
      ? this.#written(recorded, floor)
      : this.#read(recorded, recorded.request.query, floor)
    if (position > this.#floor.position) this.#floor = { position, what: this.#text(recorded) }
  }

  /** Checks a stale read. It may be old, but it must match the log at the index that it names. */
  readStale({ answer, appliedIndex, query }: StaleRead<Q, A>): void {
    const { format, isSame, reducer } = this.#options
    const last = this.#options.completeUpTo?.(appliedIndex) ?? appliedIndex
    const state = this.#replayed.findLast(({ index }) => index <= last)?.state ?? reducer.initial
    const expected = reducer.respond(state, query)
    if (isSame(answer, expected)) return
    const given = format(answer)
    const right = format(expected)
    this.found.push(
      `a stale answer matches the index that it names: ${format(query)} at ${appliedIndex}: ${given}, not ${right}`
    )
  }

  #text({ client, id, request }: Recorded<C, R, Q, A>): string {
    const asked = this.#options.format(request._tag === "Query" ? request.query : request.command)
    return `request ${id} of client ${client} (${asked})`
  }

  #nonlinear(recorded: Recorded<C, R, Q, A>, what: string): void {
    this.found.push(`Linearizability: ${this.#text(recorded)} ${what}`)
  }

  /**
   * Checks the outcome of a command against the log. Returns the command's position in the log if
   * it was answered, and otherwise 0.
   */
  #written(recorded: Recorded<C, R, Q, A>, floor: Seen): number {
    const { id, outcome } = recorded
    const position = this.#positions.get(id)
    if (outcome._tag === "NotApplied" && position !== undefined) {
      this.found.push(`not applied means not applied (R4): ${this.#text(recorded)} was applied`)
    }
    if (outcome._tag !== "Done") return 0
    const entry = this.#replayed[(position ?? 0) - 1]
    if (position === undefined || entry === undefined) {
      this.#nonlinear(recorded, "was answered but is not in the log")
      return 0
    }
    const { format, isSame } = this.#options
    if (!isSame(outcome.value, entry.result)) {
      const given = format(outcome.value)
      const right = format(entry.result)
      this.#nonlinear(recorded, `was answered ${given}; as entry ${entry.index} it gives ${right}`)
    }
    if (position <= floor.position) {
      this.#nonlinear(recorded, `was called after ${floor.what} had returned, but is before it in the log`)
    }
    return position
  }

  /**
   * Checks a read. Returns the first log position from `floor` on at which the query gives the
   * recorded answer. Later requests must take effect at or after that position, so choosing the
   * first one rules out the fewest correct histories.
   */
  #read(recorded: Recorded<C, R, Q, A>, query: Q, floor: Seen): number {
    const { outcome } = recorded
    if (outcome._tag !== "Done") return 0
    const { format, isSame, reducer } = this.#options
    for (let { position } = floor; position <= this.#replayed.length; position++) {
      const state = position === 0 ? { state: reducer.initial } : this.#replayed[position - 1]
      if (state === undefined) continue
      const expected = attempted(() => [reducer.respond(state.state, query)] as const)
      if (expected !== undefined && isSame(outcome.value, expected[0])) return position
    }
    this.#nonlinear(recorded, `was answered ${format(outcome.value)}, which was never right after ${floor.what}`)
    return 0
  }
}

/**
 * Returns every way in which the history contradicts the log, or an empty array if the log explains
 * it.
 */
export const check = <S, C, R, Q, A>(options: Options<S, C, R, Q, A>): ReadonlyArray<string> => {
  const judge = new Judge(options)
  for (const { isReturn, recorded } of inOrder(options.history)) {
    if (isReturn) judge.returned(recorded)
    else judge.called(recorded)
  }
  for (const read of options.stale ?? []) judge.readStale(read)
  return judge.found
}

/** Returns the calls and returns in order of time. */
const inOrder = <C, R, Q, A>(history: ReadonlyArray<Recorded<C, R, Q, A>>) =>
  history.flatMap((recorded) => [
    { ns: recorded.call, isReturn: false, recorded },
    { ns: recorded.return ?? Infinity, isReturn: true, recorded }
  ]).toSorted((a, b) => a.ns - b.ns)
