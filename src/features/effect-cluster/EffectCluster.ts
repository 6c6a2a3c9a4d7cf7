/**
 * Storage for Effect Cluster, in the key-value store. Entities, singletons and workflows run on
 * many machines, and need no SQL database.
 *
 * @since 0.2.0
 */
import * as MessageStorage from "effect/cluster/MessageStorage"
import * as RunnerStorage from "effect/cluster/RunnerStorage"
import * as Sharding from "effect/cluster/Sharding"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Arguments from "../../layers/kv/Arguments.ts"
import { refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { layerPer } from "../../services/composition/LayerPerService.ts"
import type * as Durations from "../../services/options/Durations.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import { nameProblem } from "../coordination/LockOptions.ts"
import { ClusterKeys } from "./ClusterKeys.ts"
import { Inboxes } from "./Inboxes.ts"
import * as LostRequests from "./LostRequests.ts"
import { Mail } from "./Mail.ts"
import * as MessageDriver from "./MessageDriver.ts"
import { MessageRemoval } from "./MessageRemoval.ts"
import * as Retention from "./Retention.ts"
import * as RunnerRegistry from "./RunnerRegistry.ts"
import { ShardLocks } from "./ShardLocks.ts"

/**
 * Options of the storage.
 *
 * @category options
 * @since 0.2.0
 */
export interface Options {
  /** Separates several Effect clusters in one store. Default: `"default"`. */
  readonly name?: string
  /**
   * Deletes each request this long after its final reply, such as `"1 day"`. By default, requests
   * are kept forever, because a duplicate request gets the original's reply only while the original
   * is stored. Requests of workflows and cron jobs are always kept. An outage of the store doesn't
   * count towards this time, unless the runners restart.
   */
  readonly retention?: Durations.Input
}

/**
 * Returns the keys of the named cluster. An invalid name is a defect, because it is a mistake in
 * the program.
 */
const makeClusterKeys = ({ name = "default" }: Options): Effect.Effect<ClusterKeys> =>
  Effect.orDie(Effect.as(refuseIf(nameProblem(name)), new ClusterKeys(name)))

const optionNames: KnownOptions.Names<Options> = { name: true, retention: true }

const makeRunners = Effect.fnUntraced(function*(options: Options) {
  KnownOptions.check(options, optionNames, "the storage of a cluster")
  const store = yield* KeyValueClient
  const keys = yield* makeClusterKeys(options)
  const locks = new ShardLocks(store, keys, yield* Effect.scope)
  return { locks, runners: RunnerStorage.makeEncoded(RunnerRegistry.make(store, keys, locks)) }
})

type Messages = MessageStorage.MessageStorage["Service"]

/**
 * Wraps the storage to tell `inboxes` of each request that another runner sends to this one. The
 * next poll then reads that shard's inbox without first checking whether it has new messages.
 */
const announcing = (inboxes: Inboxes, storage: Messages): Messages => ({
  ...storage,
  registerReplyHandler: (message) =>
    Effect.contextWith((context: Context.Context<never>) => {
      if (message._tag === "IncomingRequest") {
        const { address, requestId } = message.envelope
        const sharding = Option.getOrUndefined(Context.getOption(context, Sharding.Sharding))
        inboxes.announce(String(requestId), address.shardId.toString(), sharding?.pollStorage)
      }
      return storage.registerReplyHandler(message)
    })
})

const makeMessages = Effect.fnUntraced(function*(options: Options, locks?: ShardLocks) {
  KnownOptions.check(options, optionNames, "the storage of a cluster")
  yield* Effect.orDie(refuseIf(Arguments.duration("retention", options.retention, "1 day")))
  const mail = new Mail(yield* KeyValueClient, yield* makeClusterKeys(options), locks)
  const inboxes = new Inboxes(mail)
  const removal = new MessageRemoval(mail, inboxes)
  if (options.retention !== undefined) yield* Effect.forkScoped(Retention.run(mail, removal, options.retention))
  const storage = yield* MessageStorage.makeEncoded(MessageDriver.make(mail, inboxes, removal))
  return yield* LostRequests.answering(mail, announcing(inboxes, storage))
})

/**
 * Provides `RunnerStorage` and `MessageStorage`, for `NodeClusterSocket.layer({ storage: "byo" })`.
 *
 * **Details**
 *
 * A shard has one owner. Its lock ends with the lease of the owner's process, after at most
 * `shardLockExpiration` without a renewal, and then another runner takes it. A runner that can't
 * renew its lease stops its entities before that, by its own clock.
 *
 * A persisted request takes two entries in the log: one for the request, and one for the reply.
 * Polls, lock refreshes and the delivery of messages write nothing.
 *
 * `MessageStorage.withTransaction` writes all messages and replies of a handler together, in one
 * entry. They must fit into one transaction of the store, which has room for about thirty messages
 * or replies.
 *
 * A call fails with `PersistenceError` if its request is no longer stored, as after a restored
 * backup. The request may have run.
 *
 * **Gotchas**
 *
 * A process that was paused can go on for a moment after another runner has got its shards. The
 * storage then refuses its replies, and gives it no messages. The storage can't stop what its
 * handlers do in other systems, or work that can't be interrupted, so protect those with a fencing
 * token.
 *
 * All messages are in the memory of Titan's servers. Set `retention`, or use Effect's
 * `MessageRetention` for single entity types. A message or reply can be as large as a value of the
 * store, by default 1 MiB.
 *
 * While the store is full, replies wait. After a runner gets SIGTERM, other runners continue its
 * work within a few seconds. After a runner crashes, they wait for up to `shardLockExpiration`, and
 * that wait starts again if Titan elects a new leader meanwhile.
 *
 * **Example** (A runner that stores its messages in Titan)
 *
 * ```ts
 * import { NodeClusterSocket } from "@effect/platform-node"
 * import { Layer } from "effect"
 * import { EffectCluster, KeyValueClient, RaftClientHttp } from "titan-raft"
 *
 * const Store = KeyValueClient.KeyValueClient.layer.pipe(
 *   Layer.provide(RaftClientHttp.layer({ endpoints: ["http://127.0.0.1:7101", "http://127.0.0.1:7102"] }))
 * )
 *
 * export const Runner = NodeClusterSocket.layer({ storage: "byo" }).pipe(
 *   Layer.provideMerge(EffectCluster.layerStorage()),
 *   Layer.provide(Store)
 * )
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layerStorage = (
  options: Options = {}
): Layer.Layer<RunnerStorage.RunnerStorage | MessageStorage.MessageStorage, never, KeyValueClient> =>
  layerPer(KeyValueClient, () =>
    Layer.effectContext(Effect.gen(function*() {
      const { locks, runners } = yield* makeRunners(options)
      return Context.make(RunnerStorage.RunnerStorage, runners).pipe(
        Context.add(MessageStorage.MessageStorage, yield* makeMessages(options, locks))
      )
    })).pipe(Layer.provide(Snowflake.layerGenerator)))

/**
 * Provides only `RunnerStorage`, for programs that keep their messages elsewhere.
 *
 * **Example** (Singletons and entities without stored messages)
 *
 * ```ts
 * import { Layer } from "effect"
 * import { MessageStorage } from "effect/cluster"
 * import { EffectCluster } from "titan-raft"
 *
 * export const Storage = Layer.merge(EffectCluster.layerRunnerStorage(), MessageStorage.layerNoop)
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layerRunnerStorage = (
  options: Options = {}
): Layer.Layer<RunnerStorage.RunnerStorage, never, KeyValueClient> =>
  layerPer(
    KeyValueClient,
    () => Layer.effect(RunnerStorage.RunnerStorage, Effect.map(makeRunners(options), ({ runners }) => runners))
  )

/**
 * Provides only `MessageStorage`, for programs that keep their runners elsewhere. It doesn't know
 * the owners of the shards, so it can't refuse the replies of a former owner. Prefer
 * `layerStorage`.
 *
 * **Example** (A program with a single runner)
 *
 * ```ts
 * import { Layer } from "effect"
 * import { RunnerStorage } from "effect/cluster"
 * import { EffectCluster } from "titan-raft"
 *
 * export const Storage = Layer.merge(EffectCluster.layerMessageStorage(), RunnerStorage.layerMemory)
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layerMessageStorage = (
  options: Options = {}
): Layer.Layer<MessageStorage.MessageStorage, never, KeyValueClient> =>
  layerPer(KeyValueClient, () =>
    Layer.effect(MessageStorage.MessageStorage, makeMessages(options))
      .pipe(
        Layer.provide(Snowflake.layerGenerator)
      ))
