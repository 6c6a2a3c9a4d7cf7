/**
 * Decodes the requests that a user's service sends to the cluster in `Simulation.checkService`. An
 * *action* is a read or write that the service's own code asked for. The report of a failed run
 * describes the actions, and `Aim.ts` uses them to inject a fault at a particular read or write.
 */
import { Buffer } from "node:buffer"
import { jobCommands } from "../../features/queue/model/JobCodecs.ts"
import { machinePrefix } from "../../features/sql/model/Limits.ts"
import * as Sql from "../../features/sql/model/Messages.ts"
import { codecs, decoded, extensionKind, isNew } from "../../layers/kv/full-path/Messages.ts"
import type { Operation } from "../../layers/kv/full-path/Operations.ts"
import { asOperation, isMismatch } from "../../layers/kv/machine/Inspection.ts"
import { type Area, prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import * as NamedRequests from "../../services/machine/encoding/NamedRequests.ts"
import { cut } from "../Values.ts"

export interface Action {
  readonly text: string
  /** The key, queue, database or machine that the request reads or writes. */
  readonly subject: string
  /** True for a statement of a transaction that is still open. */
  readonly isTentative?: boolean
  /** The lease of the key that is written. */
  readonly lease?: number | undefined
}

const textOf = (bytes: Uint8Array = new Uint8Array()): string => Buffer.from(bytes).toString()

/**
 * Titan's clients manage the keys under these reserved prefixes themselves, so requests for those
 * keys don't count as actions of the service.
 */
const routine: ReadonlyArray<Area> = ["cron", "elections", "flows", "locks", "queues", "runs", "semaphores"]

const onKey = (verb: string, key: string, lease?: number): Action | undefined =>
  routine.some((area) => key.startsWith(prefixOf(area)))
    ? undefined
    : { text: `${verb} key ${cut(key, 60)}`, subject: `key ${key}`, lease }

const writes = (value: Uint8Array | undefined): string => `writes ${JSON.stringify(cut(textOf(value), 30))} to`

const ofOperation = (operation: Operation): Action | undefined => {
  if (operation._tag === "Put") return onKey(writes(operation.value), textOf(operation.key), operation.lease)
  if (operation._tag !== "Txn") {
    return onKey(operation._tag === "Get" ? "reads" : "deletes", textOf(operation.keys.from))
  }
  const all = operation.then.flatMap((one) => ofOperation(one) ?? [])
  return all[0] && { ...all[0], text: all.map(({ text }) => text).join(" and ") }
}

const ofStatement = (subject: string, statement: Sql.Statement | undefined, verb = "runs"): Action => ({
  subject,
  text: statement === undefined
    ? `uses database ${subject.slice(machinePrefix.length)}`
    : `${verb} "${cut(statement.sql.replace(/\s+/g, " "), 70)}"${
      statement.values.length > 0 ? ` with ${statement.values.join(", ")}` : ""
    }`
})

const ofMachine = ({ name, request }: NamedRequests.Request, isWrite: boolean): Action => {
  if (!name.startsWith(machinePrefix)) {
    return { subject: name, text: `${isWrite ? "changes" : "reads"} machine ${name}` }
  }
  const sent = isWrite ? Sql.decodeCommand(request) : decoded(Sql.queries, request)
  if (sent?._tag === "Read") return ofStatement(name, sent.statement)
  if (sent?._tag !== "Run" || sent.isGroup === true) return ofStatement(name, undefined)
  const isTentative = sent.holdMs !== undefined
  const last = Sql.decodeWork(sent.work)?.statements.at(-1)
  return { ...ofStatement(name, last, isTentative ? "runs" : "commits"), isTentative }
}

const jobVerbs: Partial<Record<string, string>> = {
  Add: "adds a job to",
  Debounce: "adds a job to",
  Flow: "adds jobs to",
  Send: "sends a message to a job of",
  Steps: "records a step of a job of"
}

const ofQueue = (request: Uint8Array): Action | undefined => {
  const command = decoded(jobCommands, request)
  const verb = command && jobVerbs[command.action._tag]
  return verb === undefined ? undefined : { subject: `queue ${command?.queue}`, text: `${verb} ${command?.queue}` }
}

export type Outcome =
  | { readonly _tag: "Granted"; readonly lease: number; readonly ttlMs: number }
  | { readonly _tag: "RevokeLease"; readonly lease: number }
  | { readonly _tag: "Refused" }

export interface Meaning {
  /** `undefined` for a request that Titan's client makes by itself, such as a lease renewal. */
  readonly action: Action | undefined
  /**
   * Decodes the answer to a write. Returns `undefined` unless the write has granted or revoked a
   * lease, or was refused.
   */
  readonly outcomeOf?: (answer: Uint8Array) => Outcome | undefined
}

const refused: Outcome = { _tag: "Refused" }

/**
 * Strips an answer's first byte, which only says whether the store understood the request.
 */
const bodyOf = (answer: Uint8Array): Uint8Array => answer.subarray(1)

const storeOutcomeOf = (answer: Uint8Array): Outcome | undefined => {
  const result = decoded(codecs.result, bodyOf(answer))
  if (result?._tag === "Granted") return result
  return result?._tag !== "Done" || result.result._tag === "Ran" && !result.result.succeeded ? refused : undefined
}

const ofStore = (request: Uint8Array, isWrite: boolean): Meaning => {
  const sent = isWrite ? decoded(codecs.command, request) : decoded(codecs.query, request)
  const inner = sent?._tag !== "InTimeline" ? sent : "command" in sent ? sent.command : sent.query
  return {
    action: inner !== undefined && "operation" in inner ? ofOperation(inner.operation) : undefined,
    outcomeOf: inner?._tag === "RevokeLease" ? () => inner : storeOutcomeOf
  }
}

export const meaningOf = (request: Uint8Array, isWrite: boolean): Meaning => {
  if (NamedRequests.isNamed(request)) {
    return {
      action: ofMachine(NamedRequests.decode(request), isWrite),
      outcomeOf: (answer) => decoded(Sql.replies, answer)?._tag === "Failed" ? refused : undefined
    }
  }
  if (request[0] === extensionKind) return { action: ofQueue(request) }
  if (isNew(request)) return ofStore(request, isWrite)
  const operation = asOperation(request, isWrite)
  return {
    action: operation && ofOperation(operation),
    outcomeOf: (answer) => isMismatch(bodyOf(answer)) ? refused : undefined
  }
}
