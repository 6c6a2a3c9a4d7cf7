/** A SQLite database as a state machine beside the key-value store. */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { mkdirSync } from "node:fs"
import { dirname } from "node:path"
import { SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import * as Reply from "../../../services/machine/encoding/Reply.ts"
import type { NodeAccess } from "../../../services/machine/interface/EarlyWork.ts"
import type { SubscriptionContext } from "../../../services/machine/interface/Extensions.ts"
import * as PromptQueries from "../../../services/machine/interface/PromptQueries.ts"
import { type ReadContext, StateMachine } from "../../../services/StateMachine.ts"
import * as ByteSize from "../../../support/ByteSize.ts"
import type { Additions } from "../engine/UserFunctions.ts"
import { databaseDefaults } from "../model/Limits.ts"
import {
  failed,
  oldClient,
  orUndefined,
  queries,
  type Query,
  replies,
  type Statement,
  storeCommandOf,
  subscriptions,
  timeLimit,
  withStoreCommand
} from "../model/Messages.ts"
import { type DatabaseOptions } from "../model/Options.ts"
import { phrases } from "../model/ReleasedTexts.ts"
import { DatabaseHealth } from "./DatabaseHealth.ts"
import { diskUseOf } from "./DiskUse.ts"
import { removeConvertedCopy } from "./Files.ts"
import { lacksRoom } from "./leader/DatabaseLeader.ts"
import { Writes } from "./leader/Writes.ts"
import type { MigrationGate } from "./migrations/MigrationGate.ts"
import { Exports } from "./reads/Exports.ts"
import * as LocalDatabase from "./reads/LocalDatabase.ts"
import * as LocalReads from "./reads/LocalReads.ts"
import { type Parts as ReadParts, ReadTransactions } from "./reads/ReadTransactions.ts"
import { SlowQueryTickets } from "./reads/SlowQueryTickets.ts"
import { Replica } from "./Replica.ts"
import type { Watch } from "./replica/Watches.ts"
import * as RequestLimits from "./RequestLimits.ts"
import { SizeLimit } from "./SizeLimit.ts"

export interface Options extends Pick<DatabaseOptions, "bytesMax" | "recordsChanges"> {
  readonly statementMsMax?: number | undefined
  readonly transactionIdleMs?: number | undefined
  readonly additions?: Additions | undefined
  readonly statementBytesMax?: number | undefined
  /** The SQLite file. */
  readonly path: string
  /** Runs SQLite in this thread and without time limits, so that simulations repeat exactly. */
  readonly isInThread?: boolean | undefined
  /** Makes a statement that fails for a missing table wait for this server's migrations. */
  readonly gate?: MigrationGate | undefined
  /** Receives the function with which the program inside this server reads the file directly. */
  readonly onLocalReads?: ((read: LocalReads.Read) => void) | undefined
  readonly onOpen?: ((database: LocalDatabase.LocalDatabase) => void) | undefined
}

const unusable = (problem: string): Uint8Array => Reply.failure(`${phrases.unusableFile}: ${problem}`)

/** Answers a read, however long it takes. It waits while the file is rebuilt. */
const reading = (replica: Replica, { resign }: Writes, health: DatabaseHealth, limitMs: number) => {
  const read = (statement: Statement): Effect.Effect<Uint8Array> =>
    Effect.flatMap(replica.shown, (head) => {
      if (typeof head === "string") return Effect.as(lacksRoom(head) ? resign : Effect.void, unusable(head))
      const { copy } = replica.pages
      return Effect.flatMap(Effect.result(replica.readers.read(statement, head, limitMs)), (result) => {
        replica.pages.rebuildIfDeleted()
        if (!replica.present.isOpen() || copy !== replica.pages.copy) return read(statement)
        if (result._tag === "Success") return Effect.succeed(result.success)
        const { isDamaged, isTimeout, message } = result.failure
        if (isTimeout === true) return Effect.succeed(timeLimit(limitMs))
        health.suspectReaders()
        if (isDamaged !== true || copy === undefined) return Effect.succeed(unusable(message))
        return Effect.flatMap(
          replica.pages.checks.suspect,
          (isRebuilt) => isRebuilt ? read(statement) : Effect.succeed(failed("Statement", message))
        )
      })
    })
  return read
}

const answering = (
  replica: Replica,
  writes: Writes,
  tickets: SlowQueryTickets,
  usage: SizeLimit,
  health: DatabaseHealth,
  options: Options & Pick<ReadParts, "local" | "fork">
) => {
  const { fork, gate, local, onLocalReads, statementMsMax = databaseDefaults.statementMsMax } = options
  const read = reading(replica, writes, health, statementMsMax)
  const counted = (statement: Statement): Effect.Effect<Uint8Array> =>
    Effect.map(gate?.around(() => read(statement)) ?? read(statement), (reply) => usage.count(reply, "reads"))
  const bytesMax = RequestLimits.limitOf(options)
  const { transferEnd } = writes
  const transactions = new ReadTransactions({
    replica,
    local,
    read: counted,
    statementMsMax,
    bytesMax,
    fork,
    transferEnd
  })
  writes.drainReads = () => transactions.drain()
  const ask = (query: Query, context: ReadContext | undefined): Effect.Effect<Uint8Array> => {
    if (query._tag === "Rehearse") return Effect.succeed(oldClient)
    if (query._tag === "Fetch") return tickets.fetch(query.ticket)
    if (query._tag === "Revision") {
      return Effect.succeed(replies.encode({ _tag: "Done", revision: replica.revision, results: [] }))
    }
    const outcome = query._tag === "Read" ? replica.readAtOnce(query.statement) : undefined
    const reply = outcome && replies.encode(outcome)
    if (reply !== undefined && gate?.concerns(reply) !== true) return Effect.succeed(usage.count(reply, "reads"))
    // The database may change before this read runs. Reading a later state is linearizable too,
    // because the caller is still waiting.
    return Effect.andThen(context?.leave ?? Effect.void, () => {
      const answer = query._tag === "Read" ? counted(query.statement) : transactions.answer(query)
      // A slow read is answered with a ticket, with which the client fetches the result later.
      // Simulations get no tickets, because these depend on real time and would not repeat.
      return options.isInThread === true ? answer : tickets.run(answer)
    })
  }
  onLocalReads?.(LocalReads.make(replica, usage, counted))
  return PromptQueries.make((bytes, context) => {
    const refusal = RequestLimits.refusalOfQuery(options, bytes)
    if (refusal !== undefined) return Effect.succeed(usage.count(refusal, "reads"))
    const query = orUndefined(() => queries.decode(bytes))
    return query === undefined ? Effect.succeed(Reply.unreadable) : ask(query, context)
  })
}

const refuse = (message: string): Stream.Stream<never, SubscriptionFailed> =>
  Stream.fail(new SubscriptionFailed({ reason: "Refused", message }))

type Subscribe = NonNullable<StateMachine["Service"]["subscribe"]>

/**
 * Serves a watch. If its position names no cluster, only the start of the timeline shows whether a
 * restore has lost it. A restored server may have to wait for that entry.
 */
const watching = (
  replica: Replica,
  request: Watch,
  { clusterId, timeline, timelineStart }: SubscriptionContext
): Stream.Stream<Uint8Array, SubscriptionFailed> => {
  const watch = Stream.suspend(() =>
    replica.watches.watch(request, clusterId, () => replica.revision, timelineStart?.())
  )
  const begun = request.clusterId === undefined ? timeline?.() : undefined
  return begun === undefined ? watch : Stream.concat(Stream.drain(begun), watch)
}

const subscribing =
  (replica: Replica, writes: Writes, copies: Exports, options: Options): Subscribe => (bytes, context) => {
    const subscription = orUndefined(() => subscriptions.decode(bytes))
    if (subscription === undefined) return refuse("this server can't read the subscription; upgrade it")
    if (subscription._tag === "Lock") return writes.followOwner(subscription.turn)
    return Stream.unwrap(Effect.map(Effect.andThen(options.gate?.settled ?? Effect.void, replica.open), () => {
      if (subscription._tag === "Export") return copies.send(subscription.revision)
      return options.recordsChanges === false
        ? refuse(
          "this database records no changes, so it has no watches; set recordsChanges to true (--record-changes) on every server"
        )
        : watching(replica, subscription, context)
    }))
  }

const roleFor: NonNullable<StateMachine["Service"]["roleFor"]> = (kind, request) =>
  kind === "subscription" && orUndefined(() => subscriptions.decode(request))?._tag === "Lock" ? "write" : undefined

const make = Effect.fnUntraced(function*(options: Options) {
  const { gate, isInThread = false, path, recordsChanges = true, statementMsMax = databaseDefaults.statementMsMax } =
    options
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
  removeConvertedCopy(path)
  const tickets = new SlowQueryTickets()
  let close = Effect.void
  // Finalizers run in reverse, so the background work ends before the files close.
  yield* Effect.addFinalizer(() => Effect.andThen(Effect.sync(() => tickets.close()), () => close))
  const fork = yield* FiberSet.makeRuntime<never, unknown, never>()
  const clock = yield* Clock.Clock
  const nowMs = isInThread ? () => clock.currentTimeMillisUnsafe() : undefined
  const replica: Replica = new Replica({ path, isInThread, fork }, RequestLimits.additionsOf(options), nowMs)
  close = replica.close
  const usage = new SizeLimit(ByteSize.ofOption("bytesMax", options.bytesMax) ?? databaseDefaults.bytesMax)
  const { transactionIdleMs = databaseDefaults.transactionIdleMs } = options
  const writes = new Writes({
    path,
    isInThread,
    isRecorded: recordsChanges,
    statementMsMax,
    transactionIdleMs,
    gate,
    replica,
    usage
  })
  const health = new DatabaseHealth(replica, fork)
  let attached: NodeAccess | undefined
  // If this server's state has diverged from the cluster's, answer no local read. The client then
  // sends the read to the node, which refuses it, and so the client goes on to another server.
  const onLocalReads = (read: LocalReads.Read): void =>
    options.onLocalReads?.((statement, minIndex) => attached?.hasDiverged() ? undefined : read(statement, minIndex))
  const hasDiverged = (): boolean => attached?.hasDiverged() === true
  const local = LocalDatabase.make({ replica, usage, gate, statementMsMax, transactionIdleMs, hasDiverged })
  options.onOpen?.(local)
  return StateMachine.of({
    apply: (commands, store) => Effect.map(replica.apply(commands, store), usage.countApplied),
    query: answering(replica, writes, tickets, usage, health, { ...options, onLocalReads, local, fork }),
    subscribe: subscribing(replica, writes, new Exports(replica, path), options),
    whileLeading: (leader) => writes.whileLeading(leader),
    onStoreLevel: (level) => replica.onLevel(level),
    snapshot: replica.snapshot,
    restore: (content) => replica.restore(content),
    reopen: (isInLog) => replica.reopen(isInLog),
    onSnapshotFailed: Effect.suspend(() => {
      replica.pages.ledger.versions.onSnapshotFailed()
      return replica.current.endSnapshot
    }),
    halted: Deferred.await(replica.halted),
    limits: () => [{ name: "bytes", used: replica.bytes, max: usage.bytesMax }],
    status: () => {
      const { bytes, revision } = replica
      return { bytes, revision, counts: { ...usage.counts }, ...health.report(writes.problem) }
    },
    patienceMs: () => replica.current.patienceMs,
    storeCommandOf,
    roleFor,
    nodeHooks: {
      early: Object.assign(writes, RequestLimits.ofCommands(options)),
      hasFixedRules: true,
      disk: diskUseOf(replica, writes),
      attach: (node) => {
        attached = node
        // `attach` can be called twice: with a stand-in while the log is replayed, and then with
        // the real node. So complete the `Deferred` with an effect that returns the latest one.
        Deferred.doneUnsafe(replica.node, Effect.sync(() => attached ?? node))
      },
      canSnapshot: replica.canSnapshot,
      withStoreCommand
    }
  })
})

/** Returns the state machine of one database on one server. */
export const layer = (options: Options): Layer.Layer<StateMachine> =>
  Layer.fresh(Layer.effect(StateMachine, make(options)))
