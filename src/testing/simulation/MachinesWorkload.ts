/**
 * A workload for a cluster that runs the key-value store and further, named state machines.
 *
 * @since 0.2.0
 */
import * as Effect from "effect/Effect"
import * as Store from "../../features/KeyValueStore.ts"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import { requestTo, type StateMachine, type Target } from "../../services/StateMachine.ts"
import type { Outcome } from "../history/Outcome.ts"
import type { Client, RequestTarget } from "./Clients.ts"
import * as KeyValueWorkload from "./KeyValueWorkload.ts"
import type { Session, Workload } from "./Workload.ts"

/** Addresses the requests of a client to the machine `name`. */
const addressed = (client: Client, name: string): Client => ({
  ...client,
  ask: (request) =>
    client.ask(({ propose, read, readStale }) => {
      const target: RequestTarget = {
        propose: (command) => propose(requestTo(name, command)),
        read: (query, options) => read(requestTo(name, query), options),
        readStale: (query, options) => readStale(requestTo(name, query), options)
      }
      return request(target)
    })
})

const machineIn = (whole: StateMachine["Service"], name: string): StateMachine["Service"] => ({
  ...whole,
  query: (query) => whole.query(requestTo(name, query))
})

const subscriberOf = (
  { propose, read, subscribe }: Target<unknown, unknown>,
  name: string
): Target<unknown, unknown> => ({
  propose,
  read: (query, options) => read(requestTo(name, query), options),
  subscribe: subscribe && ((request) => subscribe(requestTo(name, request)))
})

const sum = (sessions: ReadonlyArray<Session>): ReturnType<Session["counts"]> =>
  sessions.map((session) => session.counts()).reduce((a, b) => ({
    done: a.done + b.done,
    notApplied: a.notApplied + b.notApplied,
    unknown: a.unknown + b.unknown
  }))

/** Makes the requests in turn, up to the first one that is not answered. */
const untilUnanswered = Effect.fnUntraced(function*(requests: ReadonlyArray<() => Effect.Effect<Outcome<unknown>>>) {
  let outcome: Outcome<unknown> = { _tag: "NotApplied" }
  for (const request of requests) {
    outcome = yield* request()
    if (outcome._tag !== "Done") break
  }
  return outcome
})

const start = (
  machines: Readonly<Record<string, Workload>>,
  added: ReadonlyArray<string>,
  parts: Parameters<Workload["start"]>[0]
): Session => {
  const store = KeyValueWorkload.workload.start(parts)
  const named = Object.entries(machines).map(([name, workload]) => ({ name, session: workload.start(parts) }))
  const sessions = [store, ...named.map(({ session }) => session)]
  const programWith = (some: typeof named): Session["stateMachine"] =>
    some.length === 0
      ? store.stateMachine
      : Store.layerWithMachines(Object.fromEntries(some.map(({ name, session }) => [name, session.stateMachine])))
  const earlier = named.filter(({ name }) => !added.includes(name))
  if (named.some(({ name, session }) => added.includes(name) && session.setup?.length)) {
    throw new SettingsError({ message: "added: a machine that the deployment adds can't have a setup" })
  }
  return {
    setup: earlier.flatMap(({ name, session: { setup = [] } }) =>
      setup.map((step) => (client: Client) => step(addressed(client, name)))
    ),
    stateMachine: programWith(named),
    allowsPacks: sessions.some(({ allowsPacks }) => allowsPacks),
    ...(added.length === 0 ? {} : { earlierStateMachine: programWith(earlier) }),
    request: (client, isRead) => {
      const requests = [
        ...named.map(({ name, session }) => () => session.request(addressed(client, name), isRead)),
        () => store.request(client, isRead)
      ]
      // Client 0 checks the cluster after the faults, so it asks every machine: all must exist and
      // answer by then. Other clients ask one machine at random.
      return client.number === 0 ? untilUnanswered(requests) : client.draws.pick(requests)()
    },
    // Subscribe only to the machines that exist from the start, because a machine that a deployment
    // adds later would refuse the subscription.
    subscribe: (client) =>
      Effect.map(
        Effect.all(earlier.flatMap(({ name, session }) => session.subscribe?.(subscriberOf(client, name)) ?? [])),
        (waits) => Effect.all(waits, { discard: true })
      ),
    contents: (machine) =>
      Effect.map(
        Effect.all([
          store.contents(machine),
          ...named.map(({ name, session }) => session.contents(machineIn(machine, name)))
        ]),
        (all) => all.join("\n")
      ),
    findings: () => sessions.flatMap((session) => session.findings()),
    counts: () => sum(sessions),
    calls: () => sessions.flatMap((session) => session.calls?.() ?? []),
    history: () => sessions.map((session) => session.history()).join("")
  }
}

/**
 * Options for `workloadOf`.
 *
 * @category options
 * @since 0.2.0
 */
export interface Options {
  /**
   * The machines that a rolling deployment adds. The cluster begins without them, and its servers
   * restart with them one by one, during the faults. Default: none.
   */
  readonly added?: ReadonlyArray<string>
}

/**
 * Returns a workload whose clients use both the key-value store and the given state machines.
 * `machines` maps the name of each machine to the workload that makes its requests.
 *
 * **Example** (A counter beside the store, on two seeds)
 *
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "titan-raft"
 * import { MachinesWorkload, ReducerWorkload, Simulation } from "titan-raft/testing"
 *
 * const Counter = StateMachine.reducer({
 *   command: Schema.Int,
 *   state: Schema.Int,
 *   initial: 0,
 *   apply: (total, add) => total + add
 * })
 *
 * const workload = MachinesWorkload.workloadOf({
 *   visits: ReducerWorkload.workloadOf(Counter, { command: (draws) => draws.between(1, 9), query: () => undefined })
 * })
 *
 * Simulation.hunt(workload, { seeds: [1, 2], overrides: { size: 3, faultyMs: 1000 } }).failure // => undefined
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
export const workloadOf = (machines: Readonly<Record<string, Workload>>, options: Options = {}): Workload => {
  KnownOptions.check(options, { added: true }, "MachinesWorkload.workloadOf")
  const { added = [] } = options
  const unknown = added.find((name) => !Object.hasOwn(machines, name))
  if (unknown !== undefined) {
    const message = `added: there is no machine ${JSON.stringify(unknown)}; use ${Object.keys(machines).join(", ")}`
    throw new SettingsError({ message })
  }
  return { start: (parts) => start(machines, added, parts) }
}
