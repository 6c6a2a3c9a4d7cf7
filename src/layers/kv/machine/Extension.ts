/**
 * The interface by which a feature adds its own commands to the store. Job queues are the only
 * extension. The first byte of their commands and subscriptions is `extensionKind`, and these need
 * feature level 3.
 */
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import type { Codec, Leader } from "../../../services/StateMachine.ts"
import type { StoreResult } from "../full-path/Messages.ts"
import type { ExtensionRights } from "../rights/Decision.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import type { LocalStore } from "../store/LocalStore.ts"
import type { State } from "../store/State.ts"
import type { ExtensionGrowth } from "./Growth.ts"

/** The work that an extension does on one server and that is not replicated. */
export interface LocalExtension {
  /** Returns `undefined` for bytes that are no subscription of the extension. */
  readonly subscribe: (bytes: Uint8Array) => Stream.Stream<Uint8Array, SubscriptionFailed> | undefined
  readonly whileLeading: (leader: Leader) => ReadonlyArray<Effect.Effect<unknown>>
}

export interface Extension<C extends object = object> extends ExtensionRights, ExtensionGrowth {
  readonly commands: Pick<Codec<C>, "decode">
  /** Returns the feature level from which servers know a command. */
  levelOf(command: C): number
  execute(state: State, command: C, index: number): StoreResult
  /** Returns true if a command needs room in the store. */
  grows(command: C): boolean
  /** Returns the key that marks a job as waiting or running, to answer the query `FindJob`. */
  readonly findJob: (state: State, queue: string, id: string) => ByteKey | undefined
  /** Removes the payload from the record of an ended job, to answer the query `JobEnd`. */
  readonly withoutPayload: (value: Uint8Array) => Uint8Array
  readonly start: (store: LocalStore) => LocalExtension
}
