/**
 * Encodes a *drop*, the command with which an operator removes a named machine from the cluster. It
 * has the form of a request (`NamedRequests.ts`) to a name that no machine can have.
 *
 * ```
 * drop  = 5 · 10 · "titan/drop" · the machine's name
 * reply = 0 · JSON of the index of the entry that has dropped the machine
 * ```
 */
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { LogIndex } from "../../../domain/Entry.ts"
import { jsonBytes } from "./JsonBytes.ts"
import * as NamedRequests from "./NamedRequests.ts"
import * as Reply from "./Reply.ts"

export const address = "titan/drop"

/**
 * The reason not to send a drop to a machine that runs without the store. Such a machine would take
 * the bytes for a command of its own.
 */
export const runsAlone = "the state machine runs alone, so it can't be dropped. Begin a new cluster instead"

const indices = jsonBytes(Schema.Int)

export const encode = (machine: string): Uint8Array => NamedRequests.encode(address, new TextEncoder().encode(machine))

/** Returns the name of the machine that a command drops, or `undefined` for any other command. */
export const machineIn = (command: Uint8Array): string | undefined => {
  const request = NamedRequests.requestFor(address, command)
  return request && new TextDecoder().decode(request)
}

export const reply = (index: LogIndex): Uint8Array => Reply.success(indices.encode(index))

export const indexIn = (bytes: Uint8Array): Effect.Effect<LogIndex, Reply.Malformed> => Reply.read(bytes, indices)
