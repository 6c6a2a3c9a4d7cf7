/** Converts the store's commands and keys into a readable form, for tools that display them. */
import { Buffer } from "node:buffer"
import type { Inspection } from "../../../services/StateMachine.ts"
import * as Protocol from "../fast-path/Protocol.ts"
import { codecs, decoded, extensionKind, isNew } from "../full-path/Messages.ts"
import type { Operation } from "../full-path/Operations.ts"
import { unwrap } from "../rights/Scope.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { LocalStore } from "../store/LocalStore.ts"
import * as StoredValue from "../store/StoredValue.ts"
import type { Extension } from "./Extension.ts"

/** The most keys that are shown. */
const keysMax = 100

/** Returns bytes as text, or in hexadecimal if they are not UTF-8. */
const textOf = (bytes: Uint8Array): string => {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes)
  } catch {
    return `0x${Buffer.from(bytes).toString("hex")}`
  }
}

/** Replaces bytes by text, at any depth. */
const readable = (value: unknown): unknown => {
  if (value instanceof Uint8Array) return textOf(value)
  if (Array.isArray(value)) return value.map(readable)
  if (typeof value !== "object" || value === null) return value
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, readable(part)]))
}

export const make = (store: LocalStore, extension: Extension): Inspection => ({
  command: (given) => {
    if (!isNew(given)) return readable(Protocol.decodeCommand(given))
    const { bytes, scope } = unwrap(given)
    const { decode } = bytes[0] === extensionKind ? extension.commands : codecs.command
    return readable({ ...decode(bytes), ...(scope && { token: scope.owner }) })
  },
  state: () => {
    // Taking a view of the keys is cheap, so a test can inspect the store after every command.
    const view = store.state.keys.view()
    return () => {
      const shown: Array<readonly [name: string, value: string]> = []
      for (const [key, stored] of view.entries()) {
        if (shown.length === keysMax) {
          shown.push(["…", `only the first ${keysMax} of ${view.size} keys are shown`])
          break
        }
        shown.push([textOf(ByteKeys.toBytes(key)), textOf(StoredValue.value(stored))])
      }
      return Object.fromEntries(shown)
    }
  }
})

/**
 * Converts a request of Titan 0.1.0's protocol into an operation, for display. Leaves out the
 * request's condition and limits.
 */
export const asOperation = (request: Uint8Array, isWrite: boolean): Operation | undefined => {
  const sent = isWrite ? decoded(Protocol.encodings.command, request) : decoded(Protocol.encodings.query, request)
  if (sent === undefined) return undefined
  const key = Buffer.from(sent._tag === "List" ? sent.prefix : sent.key)
  if (sent._tag === "Put") return { _tag: "Put", key, value: sent.value }
  return { _tag: isWrite ? "Delete" : "Get", keys: { from: key } }
}

/** Returns true if a result of Titan 0.1.0's protocol says that a condition did not hold. */
export const isMismatch = (result: Uint8Array): boolean =>
  decoded(Protocol.encodings.result, result)?._tag === "RevisionMismatch"
