/**
 * Subscribes to a state machine's events and watches one query during a simulated run. Checks what
 * both deliver against a replay of the log.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Formatter from "effect/Formatter"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { SubscriptionFailed } from "../../services/errors/RaftErrors.ts"
import { type Machine, Malformed, type Target } from "../../services/StateMachine.ts"
import { attempted, type Replayed } from "../history/Replay.ts"

/** After the faults, subscribers get this many seconds to catch up. */
const patienceSeconds = 60

const listed = ({ events, index }: Pick<Replayed<unknown, unknown>, "events" | "index">): ReadonlyArray<unknown> =>
  events.map((event) => ({ index, event }))

export class Subscribers<S, C, R, Q, A> {
  readonly #machine: Machine<S, C, R, Q, A>
  readonly #query: Q
  readonly #replayed: () => ReadonlyArray<Replayed<S, R>>
  readonly #isSame: (answer: A, expected: A) => boolean
  readonly #events: Array<unknown> = []
  readonly #answers: Array<A> = []
  readonly #problems: Array<string> = []

  constructor(
    machine: Machine<S, C, R, Q, A>,
    query: Q,
    replayed: () => ReadonlyArray<Replayed<S, R>>,
    isSame: (answer: A, expected: A) => boolean
  ) {
    this.#machine = machine
    this.#query = query
    this.#replayed = replayed
    this.#isSame = isSame
  }

  #follow<T>(stream: Stream.Stream<T, unknown>, keep: (item: T) => void): Effect.Effect<unknown, never, Scope.Scope> {
    return Stream.runForEach(stream, (item) => Effect.sync(() => keep(item))).pipe(
      // Subscribe again after a `Malformed` error, which can be temporary. Faults may keep the
      // cluster from reaching the feature level that subscriptions need, and a query may throw in
      // some states.
      Effect.retry({ while: (error) => error instanceof Malformed, schedule: Schedule.spaced(100) }),
      // A machine without events refuses the subscription, which is not a problem.
      Effect.catchIf(
        (error) => error instanceof SubscriptionFailed && error.reason === "Unsupported",
        () => Effect.void
      ),
      Effect.catch((error) => Effect.sync(() => this.#problems.push(`a subscription never ends: ${String(error)}`))),
      Effect.forkScoped
    )
  }

  #isAnswerOf(answer: A, state: S): boolean {
    return attempted(() => this.#isSame(answer, this.#machine.reducer.respond(state, this.#query))) === true
  }

  #states(): ReadonlyArray<S> {
    return [this.#machine.reducer.initial, ...this.#replayed().map(({ state }) => state)]
  }

  readonly #caughtUp: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const replayed = this.#replayed()
    const count = replayed.flatMap(listed).length
    const isShown = (state: S): boolean =>
      attempted(() => [this.#machine.reducer.respond(state, this.#query)]) === undefined ||
      this.#answers.slice(-1).some((answer) => this.#isAnswerOf(answer, state))
    for (let i = 0; i < patienceSeconds; i++) {
      if (this.#events.length >= count && this.#states().slice(replayed.length).some(isShown)) return
      yield* Effect.sleep(1000)
    }
    const last = Formatter.format(this.#answers.at(-1))
    this.#problems.push(`subscribers catch up: ${this.#events.length} of ${count} events, and the answer ${last}`)
  })

  /** Starts both subscriptions. Returns an effect that waits until they have caught up. */
  readonly start = (client: Target<unknown, unknown>): Effect.Effect<Effect.Effect<void>, never, Scope.Scope> => {
    const { events, watch } = this.#machine.on(client)
    return Effect.as(
      Effect.all([
        this.#follow(events({ after: 0 }), (emitted) => this.#events.push(...listed(emitted))),
        this.#follow(watch(this.#query), (answer) => this.#answers.push(answer))
      ]),
      this.#caughtUp
    )
  }

  findings(): ReadonlyArray<string> {
    const expected = this.#replayed().flatMap(listed)
    const at = this.#events.findIndex((event, i) => !Equal.equals(event, expected[i]))
    if (at !== -1) {
      return [
        `events have no gaps or repeats: ${Formatter.format(this.#events[at])}, not ${Formatter.format(expected[at])}`
      ]
    }
    const states = this.#states()
    let position = 0
    for (const answer of this.#answers) {
      while (position < states.length && !this.#isAnswerOf(answer, states[position] as S)) position++
      if (position === states.length) return [`a watch never goes back: it has shown ${Formatter.format(answer)}`]
    }
    return this.#problems
  }
}
