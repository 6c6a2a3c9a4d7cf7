/** Describes the commands in a log for `titan inspect log`, as one line of text and as JSON. */
import { isUtf8 } from "node:buffer"
import * as Protocol from "../../features/KeyValueProtocol.ts"
import { codecs, type CommandWithJobs } from "../../features/queue/model/JobCodecs.ts"
import { machinePrefix } from "../../features/sql/model/Limits.ts"
import * as Sql from "../../features/sql/model/Messages.ts"
import type { Value } from "../../features/sql/model/Values.ts"
import { parts, patchesOf } from "../../features/sql/pages/ChangedPages.ts"
import { isNew } from "../../layers/kv/full-path/Messages.ts"
import type { Compare, Keys, Operation } from "../../layers/kv/full-path/Operations.ts"
import { unwrap } from "../../layers/kv/rights/Scope.ts"
import { valueText } from "../../server/api/sql/SqlJson.ts"
import * as DropEntries from "../../services/machine/encoding/DropEntries.ts"
import * as NamedRequests from "../../services/machine/encoding/NamedRequests.ts"
import { counted } from "../../services/text/Wording.ts"
import { base64 } from "../Client.ts"

export interface Described {
  readonly json: Record<string, unknown>
  readonly text: string
}

const previewMax = 60

/** Formats bytes: text as a JSON string, anything else as its length. */
const shown = (value: Uint8Array, lengthMax = previewMax): string => {
  if (!isUtf8(value)) return `${value.length} bytes`
  const text = JSON.stringify(Buffer.from(value).toString())
  return text.length <= lengthMax ? text : `${text.slice(0, lengthMax)}… (${value.length} bytes)`
}

/** Formats a command that only its own state machine can decode. Most encodings are not text. */
const opaque = (bytes: Uint8Array): string =>
  bytes.some((byte) => byte < 0x20 && !"\t\n\r".includes(String.fromCharCode(byte)))
    ? `${bytes.length} bytes`
    : shown(bytes)

const keyText = (key: Uint8Array): string =>
  isUtf8(key) ? shown(key, Infinity) : `0x${Buffer.from(key).toString("hex")}`

const keysText = ({ from, to }: Keys): string =>
  to === undefined ? keyText(from) : `from ${keyText(from)} to ${to.length === 0 ? "the end" : keyText(to)}`

/** Formats fields generically as `name=value`, such as `ttlMs=5000`. */
const fields = (given: object): ReadonlyArray<string> =>
  Object.entries(given).map(([name, value]) => name === "_tag" ? value : `${name}=${fieldText(value)}`)

const fieldText = (value: unknown): string => {
  if (value instanceof Uint8Array) return shown(value)
  if (Array.isArray(value)) return `[${value.map(fieldText).join(", ")}]`
  return typeof value === "object" && value !== null ? `(${fields(value).join(" ")})` : JSON.stringify(value)
}

const compareText = ({ is, keys, to: { _tag, ...expected } }: Compare): string =>
  `${_tag[0]?.toLowerCase()}${_tag.slice(1)} of ${keysText(keys)} ${is} ${fieldText(Object.values(expected)[0])}`

const operationText = (operation: Operation): string => {
  if (operation._tag === "Txn") {
    const branch = (operations: ReadonlyArray<Operation>) => `{ ${operations.map(operationText).join("; ")} }`
    const condition = operation.compare.length === 0 ? "" : `if ${operation.compare.map(compareText).join(" and ")} `
    return `txn ${condition}${branch(operation.then)}${
      operation.else.length === 0 ? "" : ` else ${branch(operation.else)}`
    }`
  }
  if (operation._tag === "Put") {
    const { _tag, key, value, ...options } = operation
    return ["put", keyText(key), ...value === undefined ? [] : [shown(value)], ...fields(options)].join(" ")
  }
  const { _tag, keys, ...options } = operation
  return [_tag.toLowerCase(), keysText(keys), ...fields(options)].join(" ")
}

const commandText = (command: Protocol.Command | CommandWithJobs): string => {
  switch (command._tag) {
    case "Put":
    case "Delete": {
      const key = JSON.stringify(command.key)
      const condition = command.ifRevision === undefined ? "" : ` if revision ${command.ifRevision}`
      return (command._tag === "Put" ? `put ${key} ${shown(command.value)}` : `delete ${key}`) + condition
    }
    case "Write":
      return operationText(command.operation)
    case "WriteAsEtcd":
      return `${operationText(command.operation)} by etcd's rules`
    case "GrantLease":
      return `grant ${command.lease === undefined ? "a lease" : `lease ${command.lease}`} for ${command.ttlMs} ms`
    case "RevokeLease":
      return `revoke lease ${command.lease}`
    case "Compact":
      return `compact up to revision ${command.revision}`
    case "BeginTimeline":
      return `begin timeline ${JSON.stringify(command.id)}`
    case "InTimeline":
      return `${commandText(command.command)} in timeline ${JSON.stringify(command.timeline)}`
    case "Jobs":
      return `queue ${JSON.stringify(command.queue)}: ${fields(command.action).join(" ")}`
  }
}

const keyFields: ReadonlySet<string> = new Set(["key", "from", "to"])

/**
 * Converts an object to JSON, and encodes its bytes as the HTTP API does: a key as text if it is
 * valid UTF-8, and all other bytes in base64.
 */
const toJson = (given: object): Record<string, unknown> =>
  Object.fromEntries(
    Object.entries(given).map(([name, value]) => {
      if (!(value instanceof Uint8Array) || !keyFields.has(name)) return [name, partJson(value)]
      return isUtf8(value) ? [name, Buffer.from(value).toString()] : [`${name}Base64`, base64(value)]
    })
  )

const partJson = (value: unknown): unknown => {
  if (value instanceof Uint8Array) return base64(value)
  if (Array.isArray(value)) return value.map(partJson)
  return typeof value === "object" && value !== null ? toJson(value) : value
}

/** The maximum number of a command's statements that a line shows. */
const statementsMax = 5
/** The maximum number of a statement's values that a line shows. */
const valuesMax = 10
const sqlLengthMax = 200

const firstOf = <A>(all: ReadonlyArray<A>, max: number, textOf: (one: A, i: number) => string): Array<string> => [
  ...all.slice(0, max).map(textOf),
  ...all.length > max ? [`… ${all.length - max} more`] : []
]

const sqlValueText = (value: Value): string =>
  typeof value === "string"
    ? shown(Buffer.from(value))
    : value instanceof Uint8Array
    ? `${value.length} bytes`
    : `${value}`

const statementText = ({ names, sql, values }: Sql.Statement): string => {
  const listed = firstOf(values, valuesMax, (value, i) => (names ? `${names[i]}=` : "") + sqlValueText(value))
  return shown(Buffer.from(sql), sqlLengthMax) + (listed.length === 0 ? "" : ` [${listed.join(", ")}]`)
}

/**
 * Describes one part of a SQL write. The log holds the pages that the statements changed, in one or
 * more parts. The last part also holds the reply.
 */
const describePart = (encoded: Uint8Array): Described => {
  const { end, pages } = parts.decode(encoded)
  const outcome = end && Sql.orUndefined(() => Sql.replies.decode(end.reply))
  const json = { pages: patchesOf(pages).length, bytes: encoded.length, isLast: end !== undefined }
  if (outcome?._tag === "Failed") {
    return {
      json: { ...json, failure: outcome.message },
      text: `failed write: ${shown(Buffer.from(outcome.message), sqlLengthMax)}`
    }
  }
  const text = `${counted(json.pages, "page")} in ${json.bytes} bytes${end === undefined ? ", continued" : ""}`
  if (outcome?._tag === "Several") {
    const all = outcome.replies.map((reply) => Sql.orUndefined(() => Sql.replies.decode(reply)))
    const changes = all.flatMap((one) => one?._tag === "Done" ? one.results.map((result) => result.changes) : [])
    const failures = all.flatMap((one) => one?._tag === "Failed" ? one.message : [])
    return {
      json: { ...json, changes, failures },
      text: `${text} for ${counted(all.length, "write")}, ${failures.length} failed`
    }
  }
  if (outcome?._tag !== "Done") return { json, text }
  return { json: { ...json, changes: outcome.results.map(({ changes }) => changes) }, text }
}

const describeSql = (
  database: string,
  command: Exclude<Sql.Command, { _tag: "Run" }>,
  store: Uint8Array | undefined
): Described => {
  const start = `database ${JSON.stringify(database)}:`
  const joint = store === undefined ? undefined : describeStore(store)
  const withJson = joint && { store: joint.json }
  const withText = joint === undefined ? "" : ` with ${joint.text}`
  if (command._tag === "Pages") {
    const { json, text } = describePart(command.part)
    return { json: { _tag: command._tag, database, ...json, ...withJson }, text: `${start} ${text}${withText}` }
  }
  const { statements, ...work } = command.work
  const listed = statements.map(({ names, sql, values }) => ({
    sql,
    values: values.map((value): unknown => JSON.parse(valueText(value))),
    ...(names && { names })
  }))
  return {
    json: { _tag: command._tag, database, ...toJson(work), statements: listed, ...withJson },
    text: `${start} ${work.isMigration === true ? "migration " : ""}${
      firstOf(statements, statementsMax, statementText).join("; ")
    }${withText}`
  }
}

const describeNamed = (bytes: Uint8Array): Described => {
  if (NamedRequests.isOpening(bytes)) {
    const { level, name } = NamedRequests.decodeOpening(bytes)
    return {
      json: { _tag: "OpenMachine", machine: name, level },
      text: `open machine ${JSON.stringify(name)} at level ${level}`
    }
  }
  const dropped = DropEntries.machineIn(bytes)
  if (dropped !== undefined) {
    const text = dropped === "" ? "refused drop of a machine" : `drop machine ${JSON.stringify(dropped)}`
    return { json: { _tag: "DropMachine", machine: dropped }, text }
  }
  const { name, request } = NamedRequests.decode(bytes)
  if (request.length === 0) throw new RangeError("the command ends within the name of its machine")
  if (name.startsWith(machinePrefix) && Sql.isTransferNotice(request)) {
    const database = name.slice(machinePrefix.length)
    return { json: { _tag: "CheckPages", database }, text: `database ${JSON.stringify(database)}: check the pages` }
  }
  const sql = name.startsWith(machinePrefix) ? Sql.decodeCommand(request) : undefined
  if (sql !== undefined && sql._tag !== "Run") {
    return describeSql(name.slice(machinePrefix.length), sql, Sql.storeCommandOf(request))
  }
  return {
    json: { machine: name, request: base64(request) },
    text: `machine ${JSON.stringify(name)}: ${opaque(request)}`
  }
}

const describeStore = (given: Uint8Array): Described => {
  const { bytes, scope } = unwrap(given)
  const command = isNew(bytes) ? codecs.command.decode(bytes) : Protocol.decodeCommand(bytes)
  const json = toJson(command)
  const text = commandText(command)
  return scope === undefined
    ? { json, text }
    : { json: { ...json, token: scope.owner }, text: `${text} for token ${JSON.stringify(scope.owner)}` }
}

/**
 * Escapes all control characters, so that a logged value can't control the terminal. JSON escapes
 * only those below the space, but terminals obey the others too.
 */
const escaped = (text: string): string => text.replaceAll(/\p{Cc}/gu, (one) => `\\u00${one.charCodeAt(0).toString(16)}`)

/**
 * Describes a command as text and as JSON. Except for a plain put or delete, the JSON also has the
 * whole command in base64, in the field `bytes`.
 */
export const describeCommand = (bytes: Uint8Array): Described => {
  try {
    const { json, text } = NamedRequests.isNamed(bytes) ? describeNamed(bytes) : describeStore(bytes)
    return { json: "key" in json ? json : { ...json, bytes: base64(bytes) }, text: escaped(text) }
  } catch {
    // The log may belong to a program's own state machine, whose commands only that program knows.
    return { json: { bytes: base64(bytes) }, text: escaped(opaque(bytes)) }
  }
}
