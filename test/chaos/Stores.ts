/**
 * Two clients of the key-value store behind one interface: plain HTTP with redirects followed by
 * hand, and `RaftClient` with its sessions. Both return the outcome of each request.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import type { Consistency } from "../../src/services/RaftNode.ts"
import { bodyOf, type Caller, type Reply } from "./Ask.ts"
import type { Asked, Outcome } from "./Recording.ts"
import * as Values from "./Values.ts"

export interface Store {
  readonly name: string
  readonly ask: (asked: Asked, consistency?: Consistency) => Promise<Outcome>
  /** Switches to another server, if this store chooses the server itself. */
  readonly turn: () => void
  readonly close: () => Promise<void>
}

/** The server sent an answer that the API does not allow. */
export class UnexpectedAnswer extends Error {}

export const pathOf = (key: string): string => `/v1/kv/${encodeURIComponent(key)}`

const conditionOf = (expected: number | null): string => expected === null ? "" : `?if-revision=${expected}`

/** Translates an answer of the HTTP API into an outcome. */
const outputOf = ({ op }: Asked, { headers, status, text }: Extract<Reply, { _tag: "Answered" }>): Outcome => {
  if (op === "get" && status === 200) {
    const revision = Number(headers.get("titan-revision"))
    const version = Number(headers.get("titan-version"))
    return { _tag: "Done", output: { _tag: "Found", value: Values.short(text), revision, version } }
  }
  const { _tag, deleted, revision } = bodyOf(text)
  if (revision !== undefined) {
    if (op === "get" && _tag === "KeyNotFound") return { _tag: "Done", output: { _tag: "Missing", revision } }
    if (op !== "get" && _tag === "RevisionMismatch") {
      return { _tag: "Done", output: { _tag: "RevisionMismatch", revision } }
    }
    if (op === "put" && status === 200) return { _tag: "Done", output: { _tag: "Written", revision } }
    if (op === "delete" && status === 200 && deleted !== undefined) {
      return { _tag: "Done", output: { _tag: "Deleted", revision, deleted } }
    }
  }
  throw new UnexpectedAnswer(`a ${op} was answered ${status} ${text.slice(0, 300)}`)
}

export const plain = (caller: Caller, timeoutMs: number): Store => ({
  name: "http",
  ask: async (asked, consistency) => {
    const { expected, key, op, value } = asked
    const query = op === "get"
      ? (consistency === undefined ? "" : `?consistency=${consistency}`)
      : conditionOf(expected)
    const reply = await caller.ask({
      method: op === "get" ? "GET" : op === "put" ? "PUT" : "DELETE",
      path: pathOf(key) + query,
      timeoutMs,
      ...(value === null ? {} : { body: Values.long(value) })
    })
    return reply._tag === "Answered" ? outputOf(asked, reply) : reply
  },
  turn: () => caller.turn(),
  close: async () => {}
})

/** Translates a client error into an outcome; rethrows errors that have none. */
export const refusalOf = (error: unknown): Outcome => {
  const { _tag = "Error", outcome } = error as { readonly _tag?: string; readonly outcome?: string }
  if (outcome === "not-applied") return { _tag: "Refused", why: _tag }
  if (outcome === "unknown") return { _tag: "Unknown", why: _tag }
  throw error
}

const commandOf = ({ expected, key, op, value }: Asked): Protocol.Command => {
  const condition = expected === null ? {} : { ifRevision: expected }
  return op === "delete"
    ? { _tag: "Delete", key, ...condition }
    : { _tag: "Put", key, value: new TextEncoder().encode(Values.long(value ?? "")), ...condition }
}

export const rpc = (endpoints: ReadonlyArray<string>, deadlineMs: number): Store => {
  const runtime = ManagedRuntime.make(RaftClientHttp.layer({ endpoints, deadlineMs, attemptMs: 1000 }))
  const answer = Effect.fnUntraced(function*(asked: Asked, consistency: Consistency | undefined) {
    const store = Protocol.wire.on(yield* RaftClient)
    if (asked.op !== "get") return yield* store.propose(commandOf(asked))
    return yield* store.read({ _tag: "Get", key: asked.key }, consistency === undefined ? {} : { consistency })
  })
  return {
    name: "rpc",
    ask: async (asked, consistency) => {
      const exit = await runtime.runPromiseExit(answer(asked, consistency))
      if (Exit.isFailure(exit)) return refusalOf(Cause.squash(exit.cause))
      const output = exit.value
      switch (output._tag) {
        case "Found": {
          const { revision, version } = output
          const value = Values.short(new TextDecoder().decode(output.value))
          return { _tag: "Done", output: { _tag: "Found", value, revision, version } }
        }
        case "Written":
        case "Deleted":
        case "RevisionMismatch":
        case "Missing":
          return { _tag: "Done", output }
        default:
          throw new UnexpectedAnswer(`a ${asked.op} was answered ${JSON.stringify(output)}`)
      }
    },
    turn: () => {},
    close: () => runtime.dispose()
  }
}
