/** A SQLite database as a state machine beside the key-value store. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { mkdirSync } from "node:fs"
import { dirname } from "node:path"
import * as PromptQueries from "../../../services/machine/PromptQueries.ts"
import * as Reply from "../../../services/machine/Reply.ts"
import { SubscriptionFailed } from "../../../services/RaftErrors.ts"
import { type ReadContext, StateMachine } from "../../../services/StateMachine.ts"
import type { Additions } from "../engine/Additions.ts"
import * as ComparisonCommands from "../model/Comparison.ts"
import { migrationMsMax } from "../model/Limits.ts"
import {
  orUndefined,
  queries,
  type Query,
  replies,
  storeCommandOf,
  subscriptions,
  withStoreCommand
} from "../model/Messages.ts"
import { type DatabaseOptions, defaults } from "../model/Options.ts"
import { Comparison } from "./Comparison.ts"
import { Exports } from "./Exports.ts"
import type { HostError } from "./Host.ts"
import * as LocalReads from "./LocalReads.ts"
import type { MigrationGate } from "./MigrationGate.ts"
import { Replica } from "./Replica.ts"
import { Tickets } from "./Tickets.ts"
import { Usage } from "./Usage.ts"

export interface Options extends Pick<DatabaseOptions, "bytesMax" | "statementMsMax"> {
  readonly additions?: Additions | undefined
  /** The SQLite file. */
  readonly path: string
  /** Runs SQLite in this thread and without time limits, so that simulations repeat exactly. */
  readonly isInThread?: boolean | undefined
  /** Holds statements that miss a table until this server's migrations are applied. */
  readonly gate?: MigrationGate | undefined
  /** Gets the function with which the server's own program reads the file. */
  readonly onLocalReads?: ((read: LocalReads.Read) => void) | undefined
}

const timeLimit = (limitMs: number): Uint8Array =>
  replies.encode({
    _tag: "Failed",
    reason: "TimeLimit",
    code: 0,
    position: 0,
    message:
      `the statement took longer than ${limitMs} ms; add an index, change fewer rows at once, or raise statementMsMax`
  })

type Asked = Exclude<Query, { readonly _tag: "Fetch" | "Revision" }>

const answering = (
  replica: Replica,
  tickets: Tickets,
  usage: Usage,
  { gate, onLocalReads, statementMsMax = defaults.statementMsMax }: Options
) => {
  const limitOf = (query: Asked): number =>
    query._tag === "Rehearse" && query.work.isMigration === true ? migrationMsMax : statementMsMax
  const answer = (query: Asked): Effect.Effect<Uint8Array> => {
    if (!replica.isOpen) return Effect.andThen(replica.open, () => answer(query))
    const limitMs = limitOf(query)
    const asked: Effect.Effect<Uint8Array, HostError> = query._tag === "Rehearse"
      ? replica.rehearse(query.work, limitMs, usage.bytesMax)
      : replica.present.whenOpen(Effect.suspend(() => replica.readers.read(query.statement, replica.state, limitMs)))
    return Effect.catch(asked, (error) =>
      error.isTimeout === true
        ? Effect.succeed(timeLimit(limitMs))
        : replica.present.isOpen()
        ? Effect.succeed(Reply.failure(`this server cannot use its database: ${error.message}`))
        : answer(query))
  }
  const afterMigrations = (query: Asked): Effect.Effect<Uint8Array> =>
    gate === undefined || (query._tag === "Rehearse" && query.work.isMigration === true)
      ? answer(query)
      : gate.around(() => answer(query))
  const ask = (query: Query, read: ReadContext | undefined): Effect.Effect<Uint8Array> => {
    if (query._tag === "Fetch") return tickets.fetch(query.ticket)
    if (query._tag === "Revision") {
      return Effect.succeed(replies.encode({ _tag: "Done", revision: replica.state.revision, results: [] }))
    }
    const outcome = query._tag === "Read"
      ? replica.readers.readAtOnce(query.statement, replica.state, replica.isIdle)
      : undefined
    const reply = outcome && replies.encode(outcome)
    if (reply !== undefined && gate?.concerns(reply) !== true) return Effect.succeed(usage.count(reply, "reads"))
    // A later state is as linearizable as the present one, because the caller is still waiting.
    return Effect.andThen(
      read?.leave ?? Effect.void,
      () =>
        tickets.run(
          counted(query),
          query._tag === "Read" ? 0 : limitOf(query)
        )
    )
  }
  const counted = (query: Asked): Effect.Effect<Uint8Array> =>
    Effect.map(afterMigrations(query), (reply) => usage.count(reply, "reads"))
  onLocalReads?.(LocalReads.make(replica, usage, (statement) => counted({ _tag: "Read", statement })))
  return PromptQueries.make((bytes, read) => {
    const query = orUndefined(() => queries.decode(bytes))
    return query === undefined ? Effect.succeed(Reply.unreadable) : ask(query, read)
  })
}

const refuse = (message: string): Stream.Stream<never, SubscriptionFailed> =>
  Stream.fail(new SubscriptionFailed({ reason: "Refused", message }))

type Subscribe = NonNullable<StateMachine["Service"]["subscribe"]>

const subscribing = (replica: Replica, copies: Exports, { gate }: Options): Subscribe => (bytes, { clusterId }) => {
  const subscription = orUndefined(() => subscriptions.decode(bytes))
  if (subscription === undefined) return refuse("this server can't read the subscription; upgrade it")
  return Stream.unwrap(Effect.map(Effect.andThen(gate?.settled ?? Effect.void, replica.open), () => {
    switch (subscription._tag) {
      case "Export":
        return copies.send(subscription.revision)
      case "Watch":
        return replica.watches.watch(subscription, clusterId, () => replica.state.revision)
    }
  }))
}

const roleFor: NonNullable<StateMachine["Service"]["roleFor"]> = (kind, request) => {
  // Only leaders compare copies. Other hashes would make the servers report damage.
  if (kind === "command") return ComparisonCommands.decode(request) === undefined ? undefined : "admin"
  return kind === "query" && orUndefined(() => queries.decode(request))?._tag === "Rehearse" ? "write" : undefined
}

const make = Effect.fnUntraced(function*(options: Options) {
  mkdirSync(dirname(options.path), { recursive: true, mode: 0o700 })
  const replica = new Replica(options.path, options.isInThread === true, options.additions)
  const tickets = new Tickets()
  const usage = new Usage(replica, options.bytesMax ?? defaults.bytesMax)
  yield* Effect.addFinalizer(() => Effect.andThen(Effect.sync(() => tickets.close()), replica.close))
  const comparison = new Comparison(replica, options.path, yield* Effect.scope)
  return StateMachine.of({
    apply: (commands, store) => Effect.map(comparison.apply(commands, store), usage.countApplied),
    query: answering(replica, tickets, usage, options),
    subscribe: subscribing(replica, new Exports(replica, options.path), options),
    whileLeading: (leader) => comparison.whileLeading(leader),
    snapshot: replica.snapshot,
    restore: (content) => replica.restore(content),
    reopen: (isInLog) => replica.reopen(isInLog),
    onSnapshotFailed: replica.endSnapshot,
    halted: replica.halted,
    isFullFor: usage.isFullFor,
    limits: usage.limits,
    status: () => {
      const [writeProblem] = replica.problems.values()
      const { bytes, revision } = replica.state
      return {
        bytes,
        revision,
        counts: { ...usage.counts },
        ...(writeProblem === undefined ? {} : { writeProblem }),
        ...(comparison.latest === undefined ? {} : { comparison: comparison.latest })
      }
    },
    patienceMs: () => replica.patienceMs(options.statementMsMax ?? defaults.statementMsMax),
    storeCommandOf,
    withStoreCommand,
    roleFor
  })
})

/** Returns the state machine of one database on one server. */
export const layer = (options: Options): Layer.Layer<StateMachine> =>
  Layer.fresh(Layer.effect(StateMachine, make(options)))
