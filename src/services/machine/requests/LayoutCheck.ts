/**
 * Decides which requests and replies a client can exchange with a server. A *layout* describes how
 * a schema encodes values. This module compares the layouts of both sides once. If they conflict,
 * it checks each value, because a value that doesn't use the conflicting part is still safe.
 */
import * as Equal from "effect/Equal"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as CommandLevels from "../compatibility/CommandLevels.ts"
import * as UndefinedFields from "../compatibility/UndefinedFields.ts"
import { isKeyed } from "../encoding/KeyEntries.ts"
import * as Reply from "../encoding/Reply.ts"
import * as ReplyLosses from "../encoding/ReplyLosses.ts"
import * as SchemaChanges from "../encoding/SchemaChanges.ts"
import { describe, partFor, type SchemaLayout } from "../encoding/SchemaLayout.ts"
import { messages, type Request } from "../encoding/SubscriptionMessages.ts"
import { UnknownParts } from "../encoding/UnknownParts.ts"
import type { Codec, CodecMaker } from "../encoding/ValueCodec.ts"
import { tagOf } from "../keys/KeyedCommands.ts"
import * as Layouts from "./Layouts.ts"

/** Returns the reason why these bytes must not be used, if there is one. */
export type Check = (bytes: Uint8Array) => string | undefined

export interface LayoutCheck {
  /** The version of the state machine that the server runs. */
  readonly version: number
  readonly request: Check
  /**
   * Returns the command if it passes `request`, or else a copy without the `undefined` fields that
   * the server lacks. Returns `undefined` if the copy fails the check too.
   */
  readonly fitting: (command: Uint8Array) => Uint8Array | undefined
  /**
   * Checks an encoded result, answer or event. It is absent if the client can read every value that
   * the server may send.
   */
  readonly reply: Check | undefined
}

type Conflict = (changes: SchemaChanges.Changes) => string | undefined

const misread: Conflict = (changes) => changes.misread

/**
 * The conflict test for a client and a server that have different versions of the machine. It also
 * reports a field that the server would ignore. With equal versions, `misread` is used instead, so
 * that a server may ignore a new field of a query.
 */
const misreadOrLost: Conflict = (changes) => changes.misread ?? changes.lost

interface Direction {
  readonly name: string
  readonly from: SchemaLayout
  readonly to: SchemaLayout
  /** The client's schema. It decodes a value, to find out which part of `from` the value uses. */
  readonly schema: Layouts.AnySchema
  readonly maker: CodecMaker
}

const checkOf = (
  { from, maker, name, schema, to }: Direction,
  conflict: Conflict,
  isWriter: boolean
): Check | undefined => {
  const ofAll = conflict(SchemaChanges.between(from, to, name))
  if (ofAll === undefined) return undefined
  const { decode } = maker.encodedCodec(schema)
  return (bytes) => {
    try {
      const { layout, root } = partFor(from, decode(CommandLevels.read(bytes).content), isWriter)
      return conflict(SchemaChanges.between(layout, to, name, root))
    } catch {
      return ofAll
    }
  }
}

/** Returns a check for replies that decode without a value, because the client lacks its type. */
const skipCheck = ({ from, name, to }: Direction): Check | undefined => {
  const problem = SchemaChanges.skippedMember(from, to, name)
  if (problem === undefined) return undefined
  const lossOf = ReplyLosses.finder(from, to)
  return (bytes) => (lossOf(bytes) ?? "Value") === "Value" ? problem : undefined
}

const replyCheck = (replies: Direction): Check | undefined => {
  const changes = SchemaChanges.between(replies.from, replies.to, replies.name)
  if (SchemaChanges.areNone(changes)) return undefined
  const check = checkOf(replies, misread, false)
  const ofSkipped = skipCheck(replies)
  const { decode } = replies.maker.codec(replies.schema)
  return (bytes) => {
    const problem = check?.(bytes)
    try {
      if (problem === undefined) decode(bytes)
      return problem ?? ofSkipped?.(bytes)
    } catch (cause) {
      return `the client's schema refuses the ${replies.name}: ${Reply.describe(cause)}`
    }
  }
}

export const acceptsAll = ({ ast }: Layouts.AnySchema): boolean =>
  ast._tag === "Unknown" || ast._tag === "Any" || [Schema.Json, Schema.MutableJson].some((json) => json.ast === ast)

/**
 * Returns true if the version before `next` knows this command. The option `isKnown` decides.
 * Without it, the earlier schema decides, unless it accepts every value and so proves nothing.
 */
const wasKnownBefore = (
  versionSchemas: Layouts.VersionSchemas,
  next: Layouts.VersionSchema,
  command: Uint8Array
): boolean => {
  const isKnown = next.conversions?.isKnown
  if (isKnown !== undefined) return isKnown(next.codecs.command.decode(command)) === true
  return !acceptsAll(Layouts.nearest(versionSchemas, next.version - 1).schemas.command)
}

/**
 * Returns true if the machine's earlier `version` understands a command as the client means it. To
 * test that, this decodes the command with `version`, and converts it to the client's version. The
 * result must equal the original, and each version on the way must pass `wasKnownBefore`.
 */
const meansTheSame = (
  versionSchemas: Layouts.VersionSchemas,
  client: Layouts.VersionSchema,
  version: number,
  bytes: Uint8Array
): boolean => {
  if (version < versionSchemas.all[0].version) return false
  const { decode } = client.codecs.command
  const earlier = Layouts.nearest(versionSchemas, version).codecs.command
  try {
    const understood = earlier.encode(earlier.decode(bytes))
    return Equal.equals(decode(versionSchemas.convert(understood, version, client.version)), decode(bytes)) &&
      versionSchemas.all.every((next) =>
        next.version <= version ||
        wasKnownBefore(versionSchemas, next, versionSchemas.convert(understood, version, next.version))
      )
  } catch {
    return false
  }
}

/**
 * Returns a check for commands that use a field which the leader lacks. The leader would ignore the
 * field, while servers with a later program would act on it.
 */
const additionCheck = ({ from, maker, schema, to }: Direction): Check | undefined => {
  if (SchemaChanges.between(from, to, "command").lost === undefined) return undefined
  const { decode } = maker.encodedCodec(schema)
  const parts = new UnknownParts(from, to)
  return (bytes) => {
    // Let a command pass if it is marked with the feature level that it needs. The leader refuses
    // it if that level isn't in force, with an error that names the members to upgrade.
    const { content, level } = CommandLevels.read(bytes)
    const part = level > 0 ? undefined : parts.find(decode(content))
    return part && `the leader does not know ${part}`
  }
}

/**
 * Does on the server what `additionCheck` does on the client, for a request without an envelope.
 * Only the command's bytes can then show that the client's schema has an extra field.
 */
export const unknownFieldCheck = ({ maker, schemas }: Layouts.VersionSchema): Check | undefined => {
  if (!describe(schemas.command).nodes.some(({ _tag }) => _tag === "Struct")) return undefined
  const isSkipping = maker.skipsField(schemas.command)
  // Skip a command that begins with the byte 0. Such a command carries either a feature level or an
  // idempotency key. If it has a level, the leader checks that level instead. If it has a key, its
  // client is new enough to run `additionCheck` itself.
  return (bytes) =>
    bytes[0] !== 0 && isSkipping(bytes)
      ? "the leader does not know a field of this command. Give the client and the servers the same schemas"
      : undefined
}

/**
 * Returns a check that refuses a command if the client might be unable to read its result. It runs
 * before the command is applied, so it must consider every result that the procedure can have.
 */
const resultCheck = ({ codecs }: Layouts.VersionSchema, { from, name, to }: Direction): Check => {
  const ofAll = SchemaChanges.obstacle(from, to, name)
  const byProcedure = SchemaChanges.obstaclesByProcedure(from, to)
  if (ofAll !== undefined || byProcedure.size === 0) return () => ofAll
  return (bytes) => Result.getOrUndefined(Result.try(() => byProcedure.get(tagOf(codecs.command.decode(bytes)))))
}

/**
 * Returns a check for commands whose idempotency key the running `version` would compute
 * differently, so that a repetition by one of its clients would run again. A command without a key
 * passes, because the leader adds that version's key (`KeyMatching.ts`).
 */
const keyCheck = (versionSchemas: Layouts.VersionSchemas, client: Layouts.VersionSchema, version: number): Check => {
  const lost = versionSchemas.keysLostAfter?.(version) ?? []
  return (bytes) => {
    const tag = lost.length > 0 && isKeyed(bytes) ? tagOf(client.codecs.command.decode(bytes)) : undefined
    return tag !== undefined && lost.includes(tag)
      ? `this release has edited the primaryKey of ${tag}, so a repeated call could run twice`
      : undefined
  }
}

const requestCheck = (
  versionSchemas: Layouts.VersionSchemas,
  client: Layouts.VersionSchema,
  kind: Layouts.Kind,
  layouts: Layouts.Layouts
): Check => {
  const { request: to, version } = layouts
  const isEarly = kind === "command" && version < client.version
  const writer = isEarly ? Layouts.nearest(versionSchemas, version) : client
  const schema = Layouts.requestSchema(writer, kind)
  const conflict = version === client.version ? misread : misreadOrLost
  const requests: Direction = { name: kind, from: describe(schema), to, schema, maker: writer.maker }
  const check = checkOf(requests, conflict, true)
  const ofAdditions = kind === "command" && version === client.version ? additionCheck(requests) : undefined
  const ofKey = isEarly ? keyCheck(versionSchemas, client, version) : undefined
  return (bytes) => {
    if (isEarly && !meansTheSame(versionSchemas, client, version, bytes)) {
      return "the server may not know this command (see the option isKnown of Machine.make, or else of upgrade)"
    }
    const problem = check?.(bytes)
    if (problem === undefined) return ofAdditions?.(bytes) ?? ofKey?.(bytes)
    return `the server would misread this ${kind} (from client to server, ${problem})`
  }
}

/** Returns a function that leaves out the `undefined` fields that the server lacks. */
const withoutUndefined = (client: Layouts.VersionSchema, kind: Layouts.Kind, to: SchemaLayout) => {
  const schema = Layouts.requestSchema(client, kind)
  let codec: Codec<unknown> | undefined
  let parts: UnknownParts | undefined
  return (request: Uint8Array): Uint8Array | undefined =>
    UndefinedFields.leaveOut(request, codec ??= client.maker.encodedCodec(schema), [
      parts ??= new UnknownParts(describe(schema), to)
    ])
}

const adviceFor = (client: number, server: number): string => {
  if (client === server) return "Give the client and the servers the same schemas"
  const advice = client < server ? "upgrade the client" : "try again after the switch, which titan status shows"
  return `The client has version ${client} of the state machine, and the server runs version ${server}: ${advice}`
}

export const make = (
  versionSchemas: Layouts.VersionSchemas,
  client: Layouts.VersionSchema,
  kind: Layouts.Kind,
  layouts: Layouts.Layouts
): LayoutCheck => {
  const name = Layouts.replyNames[kind]
  const schema = Layouts.replySchema(client, kind)
  const replies: Direction = { name, from: layouts.reply, to: describe(schema), schema, maker: client.maker }
  const advised = (problem: string | undefined): string | undefined =>
    problem && `${problem}. ${adviceFor(client.version, layouts.version)}`
  const ofReply = (problem: string | undefined): string | undefined =>
    advised(problem && `the client cannot read the ${name} (from server to client, ${problem})`)
  const ofResults = kind === "command" ? resultCheck(client, replies) : undefined
  const request = requestCheck(versionSchemas, client, kind, layouts)
  const reply = replyCheck(replies)
  const problemOf: Check = (bytes) => ofReply(ofResults?.(bytes)) ?? advised(request(bytes))
  const shorten = withoutUndefined(client, kind, layouts.request)
  const shortened: LayoutCheck["fitting"] = (bytes) => {
    const shorter = shorten(bytes)
    return shorter !== undefined && problemOf(shorter) === undefined ? shorter : undefined
  }
  return {
    version: layouts.version,
    // A query never reaches the log. So it may be sent unchanged if its only unknown fields are
    // `undefined`, since the server just skips them.
    request: kind === "command" ? problemOf : (bytes) => {
      const problem = problemOf(bytes)
      return problem === undefined || shortened(bytes) !== undefined ? undefined : problem
    },
    fitting: (bytes) => problemOf(bytes) === undefined ? bytes : shortened(bytes),
    reply: reply && ((bytes) => ofReply(reply(bytes)))
  }
}

/**
 * Returns the reason why the client can't read a reply, if there is one. Only successful replies
 * are checked, because failures have the same form in all versions.
 */
export const replyProblem = (layoutCheck: LayoutCheck, reply: Uint8Array): string | undefined =>
  reply[0] === Reply.understood ? layoutCheck.reply?.(reply.subarray(1)) : undefined

export const answerProblem = (layoutCheck: LayoutCheck, query: Uint8Array, reply: Uint8Array): string | undefined =>
  layoutCheck.request(query) ?? replyProblem(layoutCheck, reply)

export const kindOf = (request: Request): Layouts.Kind => request._tag === "Events" ? "events" : "query"

/** Checks a message of a subscription. */
export const messageProblem = (layoutCheck: LayoutCheck, request: Request, bytes: Uint8Array): string | undefined => {
  const ofQuery = request._tag === "Watch" ? layoutCheck.request(request.query) : undefined
  if (ofQuery !== undefined || layoutCheck.reply === undefined) return ofQuery
  const message = messages.decode(bytes)
  if (message._tag === "Answer") return replyProblem(layoutCheck, message.reply)
  if (message._tag !== "Events") return undefined
  return message.all.flatMap(({ events }) => events).map(layoutCheck.reply).find((problem) => problem !== undefined)
}
