/**
 * Sends the requests of one database, and decodes their replies.
 *
 * An open transaction that holds the database's write lock has the *turn*, and other writes wait
 * meanwhile. The leader gives the turn an id, `turn`, which the client sends with the transaction's
 * next statements.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { randomFillSync } from "node:crypto"
import type { Reading } from "../../../layers/kv/Arguments.ts"
import { readWith } from "../../../layers/kv/client/StoreAccess.ts"
import * as LaneCommands from "../../../services/client/LaneCommands.ts"
import { type SubscriptionFailed, TooLarge } from "../../../services/errors/RaftErrors.ts"
import * as NamedRequests from "../../../services/machine/encoding/NamedRequests.ts"
import * as Reply from "../../../services/machine/encoding/Reply.ts"
import { type DeadlineExceeded, type RaftClient, subscribe } from "../../../services/RaftClient.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import { machinePrefix, statementBytes } from "../model/Limits.ts"
import {
  encodeCommand,
  type Outcome,
  queries,
  type Query,
  replies,
  type Run,
  type Statement,
  type Subscription,
  subscriptions,
  type Version,
  type Work
} from "../model/Messages.ts"
import { databaseReason } from "../model/ReleasedTexts.ts"
import { DatabaseError, full, type SqlFailure } from "./DatabaseError.ts"
import * as SlowQueries from "./SlowQueries.ts"
import { TransactionQueue } from "./TransactionQueue.ts"
import { type Revise, WriteBatching } from "./WriteBatching.ts"

/** A database of the server that runs in the client's own process. */
export interface OwnDatabase {
  /**
   * Returns an effect that waits for this server's migrations, or `undefined` once they are
   * applied.
   */
  readonly migrating: () => Effect.Effect<void, DatabaseError | DeadlineExceeded> | undefined
  /**
   * Reads from this server's own database file. Returns `undefined` if the file is too far behind.
   * The result is either a decoded `Outcome` or an encoded reply.
   */
  readonly readStale: (statement: Statement, minIndex: number) => Effect.Effect<Outcome | Uint8Array> | undefined
}

export type Client = Pick<RaftClient["Service"], "propose" | "read" | "readStale" | "subscribe" | "lane"> & {
  readonly status?: RaftClient["Service"]["status"]
  /** Makes the seeds of `random()` and `randomblob()`, so that tests repeat exactly. */
  readonly seeds?: (bytes: number) => Uint8Array
  /** If true, a write whose result doesn't fit into one command fails, instead of being split. */
  readonly hasOneCommand?: boolean
  readonly ownDatabases?: ReadonlyMap<string, OwnDatabase>
}

const seedBytes = 16

let pool = new Uint8Array()

const secureSeed = (): Uint8Array => {
  if (pool.length === 0) pool = randomFillSync(new Uint8Array(256 * seedBytes))
  const seed = pool.subarray(0, seedBytes)
  pool = pool.subarray(seedBytes)
  return seed
}

/**
 * Says how a request is batched.
 *
 * `shared` requests travel in common batches. `grouped` is for a write whose result has no rows,
 * which may also share its command and its revision (`WriteBatching.ts`).
 *
 * A `holder` request belongs to the transaction that has the turn. It must not queue behind other
 * requests, because those may be waiting for that turn. A `waiter` asks for the turn, and must get
 * its answer as soon as the turn is granted.
 */
export type Way = "grouped" | "shared" | "holder" | "waiter"

/**
 * Returns an effect that finds the cluster's id and timeline. It asks the servers until one has
 * answered, and then keeps that answer.
 */
const clusterOf = ({ status = Effect.succeed([]) }: Client): Access["cluster"] => {
  let known: string | undefined
  const ask = Effect.map(status, (all) => {
    const found = all.flatMap((one) => one._tag === "Up" ? [one.status] : []).find(({ timeline }) => timeline)
    return known = found && `${found.clusterId} ${found.timeline}`
  })
  return Effect.suspend(() => known === undefined ? ask : Effect.succeed(known))
}

export interface Access extends Pick<Client, "hasOneCommand"> {
  /** The name of the database. */
  readonly name: string
  /** Returns a text that tells this cluster from others, or `undefined` if no server answers. */
  readonly cluster: Effect.Effect<string | undefined>
  /** Returns the time and the seed for the statements of one transaction. */
  readonly circumstances: Effect.Effect<Pick<Work, "timeMs" | "seed">>
  readonly ask: (query: Query, reading?: Reading) => Effect.Effect<Outcome, SqlFailure>
  /**
   * Sends statements to the leader. `store` is an encoded command of the key-value store, which
   * takes effect atomically with them.
   */
  readonly run: (run: Run, way: Way, store?: Uint8Array) => Effect.Effect<Outcome, SqlFailure>
  /** Subscribes at one server, and returns its messages. It doesn't reconnect after a failure. */
  readonly subscribe: (
    subscription: Subscription,
    options?: { readonly atLeader?: boolean | undefined }
  ) => Stream.Stream<Uint8Array, SubscriptionFailed | DatabaseError>
}

const atOnce = { startImmediately: true }

/** Ends the transaction that holds `turn`, without waiting for the leader. */
export const release = ({ run }: Pick<Access, "run">, turn: Version): Effect.Effect<void> =>
  Effect.asVoid(Effect.forkDetach(Effect.ignore(run({ work: new Uint8Array(), turn }, "holder")), atOnce))

/**
 * Wraps a request for the turn. If the caller is interrupted, the request may still get the turn.
 * The turn is then released, so that other writers don't wait for it in vain.
 */
const releasingIfInterrupted = (access: Pick<Access, "run">, sent: ReturnType<Access["run"]>): typeof sent =>
  Effect.flatMap(Effect.forkDetach(sent, atOnce), (fiber) => {
    const answer = Fiber.join(fiber)
    const released = Effect.flatMap(answer, (one) => one._tag === "Open" ? release(access, one.turn) : Effect.void)
    return Effect.onInterrupt(answer, () => Effect.forkDetach(Effect.ignore(released)))
  })

const accept = (name: string, outcome: Outcome): Effect.Effect<Outcome, SqlFailure> =>
  outcome._tag === "Failed" && databaseReason(outcome) === "OverLimit"
    ? Effect.fail(full(name))
    : Effect.succeed(outcome)

/**
 * Decodes a reply of a database. Its requests need no further feature level, so the refusal
 * `TooNew` means that a server lacks the database.
 */
export const readReply = <A>(
  reply: Uint8Array,
  codec: { readonly decode: (reply: Uint8Array) => A }
): Effect.Effect<A, DatabaseError | Malformed> =>
  reply[0] === Reply.understood ? Effect.succeed(codec.decode(reply)) : Effect.mapError(
    Reply.read(reply, codec),
    (error) => error.reason === "TooNew" ? new DatabaseError({ reason: "NoDatabase", message: error.message }) : error
  )

const proposing = (client: Client, name: string) => (given: Run, way: Way, store?: Uint8Array, revise?: Revise) => {
  const encode = (run: Run, isPolled: boolean): Uint8Array =>
    NamedRequests.encode(
      machinePrefix + name,
      encodeCommand({ _tag: "Run", ...run, ...(isPolled && { isPolled }) }, store)
    )
  const polled = (run: Run): Uint8Array => encode(run, true)
  return LaneCommands.propose(
    client,
    () => encode(given, false),
    (lane) => lane(`${way} ${name}`, way !== "shared")(polled(given), () => revise?.(polled))
  )
}

const direct = (client: Client, name: string): Access => {
  const machine = machinePrefix + name
  const own = client.ownDatabases?.get(name)
  const propose = proposing(client, name)
  const waiters = new TransactionQueue()
  const decode = (reply: Uint8Array): Effect.Effect<Outcome, SqlFailure> =>
    reply[0] === Reply.understood ? accept(name, replies.decode(reply)) : readReply(reply, replies)
  const read = (query: Query, reading: Reading): Effect.Effect<Outcome, SqlFailure> => {
    const bytes = NamedRequests.encode(machine, queries.encode(query))
    return bytes.length > statementBytes.max
      ? Effect.fail(new TooLarge({ sizeBytes: bytes.length, limitBytes: statementBytes.max }))
      : Effect.flatMap(readWith(client, bytes, reading), decode)
  }
  const send = (given: Run, way: Way, store?: Uint8Array, revise?: Revise): Effect.Effect<Outcome, SqlFailure> =>
    Effect.flatMap(Effect.suspend(() => propose(given, way, store, revise)), decode)
  const groups = new WriteBatching((given, revise) => send(given, "shared", undefined, revise))
  const run: Access["run"] = (given, way, store) => {
    const isWrite = given.holdMs === undefined && store === undefined
    if (isWrite && (way === "grouped" || way === "shared")) return groups.run(given, way === "grouped")
    const sent = send(given, way === "grouped" ? "shared" : way, store)
    if ((given.holdMs ?? 0) === 0) return sent
    const asked = releasingIfInterrupted({ run }, sent)
    return way === "waiter" ? waiters.run(asked) : asked
  }
  return {
    name,
    cluster: clusterOf(client),
    hasOneCommand: client.hasOneCommand === true,
    circumstances: Effect.withFiber((fiber) =>
      Effect.succeed({
        timeMs: Math.max(0, Math.floor(fiber.getRef(Clock.Clock).currentTimeMillisUnsafe())),
        seed: client.seeds?.(seedBytes) ?? secureSeed()
      })
    ),
    ask: (query, reading = {}) => {
      const local = query._tag === "Read" && reading.consistency === "stale"
        ? own?.readStale(query.statement, reading.minIndex ?? 0)
        : undefined
      const asked = local === undefined
        ? SlowQueries.ask((one) => read(one, reading), query)
        : Effect.flatMapEager(local, (answer) => answer instanceof Uint8Array ? decode(answer) : Effect.succeed(answer))
      // If the server can't use its database file, ask the leader, whose answer satisfies every
      // consistency level. The leader's file should be usable, because a leader with a full disk
      // hands its leadership over.
      return Effect.catchEager(
        asked,
        (error) =>
          error._tag === "Malformed" && error.reason === "Failed"
            ? SlowQueries.ask((one) => read(one, {}), query)
            : Effect.fail(error)
      )
    },
    run,
    subscribe: (subscription, options) =>
      Stream.mapError(
        subscribe(client, NamedRequests.encode(machine, subscriptions.encode(subscription)), options),
        (error) =>
          databaseReason(error) === "NoDatabase"
            ? new DatabaseError({ reason: "NoDatabase", message: error.message })
            : error
      )
  }
}

/**
 * Wraps `access`, so that requests wait until this server has applied its migrations. If that wait
 * times out, a request fails, but a subscription starts anyway.
 */
const afterMigrations = (access: Access, { migrating }: OwnDatabase): Access => {
  const after = <A>(request: () => Effect.Effect<A, SqlFailure>): Effect.Effect<A, SqlFailure> => {
    const wait = migrating()
    return wait === undefined ? request() : Effect.andThen(wait, request)
  }
  return {
    ...access,
    ask: (...given) => after(() => access.ask(...given)),
    run: (...given) => after(() => access.run(...given)),
    subscribe: (...given) =>
      Stream.unwrap(Effect.as(
        Effect.catchTag(migrating() ?? Effect.void, "DeadlineExceeded", () => Effect.void),
        access.subscribe(...given)
      ))
  }
}

export const make = (client: Client, name: string): Access => {
  const own = client.ownDatabases?.get(name)
  return own === undefined ? direct(client, name) : afterMigrations(direct(client, name), own)
}

/** Returns a defect for an outcome that the request can't have. */
export const unexpected = ({ _tag }: { readonly _tag: string }): Effect.Effect<never> =>
  Effect.die(new Error(`the database answered ${_tag}`))
