/**
 * The protocol of the key-value state machine: its commands, queries and answers, declared with
 * Schema.
 *
 * The revision of a mutation is the log index of its command, so revisions increase across the
 * whole store. A command whose condition holds is always a mutation, even a delete that finds
 * nothing.
 *
 * @since 0.1.0
 */
import type { Answer, Command, Query, Result } from "../layers/kv/fast-path/Commands.ts"
import * as Protocol from "../layers/kv/fast-path/Protocol.ts"
import type { StoreAnswer, StoreQuery, StoreResult } from "../layers/kv/full-path/Messages.ts"
import type * as StateMachine from "../services/StateMachine.ts"
import { type CommandWithJobs as StoreCommand, protocol } from "./queue/model/JobCodecs.ts"

export { Answer, Command, Item, Query, Result } from "../layers/kv/fast-path/Commands.ts"
export {
  keyBytesMax,
  keyProblem,
  listBytesMax,
  listLimitDefault,
  listLimitMax,
  Revision,
  valueBytesMax,
  valueBytesMaxDefault,
  valueProblem
} from "../layers/kv/model/Limits.ts"

/**
 * The protocol of the key-value store, with its own compact encoding.
 *
 * **When to use**
 *
 * Use to send the store's own commands and queries to a `RaftNode` or a `RaftClient`.
 * `KeyValueClient` is more convenient for the same purpose.
 *
 * **Example** (Proposing a command through a client)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { KeyValueProtocol, RaftClient } from "titan-raft"
 *
 * const greet = Effect.gen(function*() {
 *   const store = KeyValueProtocol.wire.on(yield* RaftClient.RaftClient)
 *   return yield* store.propose({ _tag: "Put", key: "greeting", value: new TextEncoder().encode("hello") })
 * })
 * ```
 *
 * @category protocols
 * @since 0.1.0
 */
export const wire: StateMachine.Protocol<Command, Result, Query, Answer> = Protocol.wire

/**
 * The protocol of the store's newer operations: ranges, transactions, leases and history.
 *
 * **When to use**
 *
 * Use to send these operations directly to a `RaftNode` or a `RaftClient`. `KeyValueClient` is more
 * convenient.
 *
 * **Details**
 *
 * These commands and queries fail with `Malformed` as long as any server of the cluster is too old
 * to support them.
 *
 * **Example** (Counting keys)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { KeyValueProtocol, RaftClient } from "titan-raft"
 *
 * const count = Effect.gen(function*() {
 *   const store = KeyValueProtocol.store.on(yield* RaftClient.RaftClient)
 *   const description = yield* store.read({ _tag: "Describe" })
 *   return description._tag === "Description" ? description.keys : 0
 * })
 * ```
 *
 * @category protocols
 * @since 0.2.0
 */
export const store: Pick<StateMachine.Protocol<StoreCommand, StoreResult, StoreQuery, StoreAnswer>, "on"> = protocol

/**
 * Decodes a command from a log entry.
 *
 * **When to use**
 *
 * Use to read a log outside of its server, as `titan inspect log` does.
 *
 * **Gotchas**
 *
 * Throws if the bytes are not a command.
 *
 * **Example** (Finding the key that an entry changes)
 *
 * ```ts
 * import { KeyValueProtocol, type Storage } from "titan-raft"
 *
 * const keyOf = ({ payload }: Storage.Entry): string | undefined =>
 *   payload._tag === "Command" || payload._tag === "SessionCommand"
 *     ? KeyValueProtocol.decodeCommand(payload.bytes).key
 *     : undefined
 * ```
 *
 * @category decoding
 * @since 0.1.0
 */
export const decodeCommand: (bytes: Uint8Array) => Command = Protocol.decodeCommand
