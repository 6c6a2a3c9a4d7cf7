/**
 * Finds values that are nested so deeply that they could overflow a server's stack. The depth at
 * which that happens depends on the server, so one server could apply a command that fails on
 * another.
 */
import * as Cause from "effect/Cause"
import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import type * as SchemaAST from "effect/SchemaAST"
import { propertiesOf } from "../../../support/Properties.ts"
import { outputDepthMax, requestDepthMax } from "../Limits.ts"
import type { Limit } from "./LongNumbers.ts"
import { exceeds } from "./Nesting.ts"
import { isLocal } from "./Reply.ts"
import { allParts, findRepresentation } from "./SchemaLayout.ts"
import type { Codec } from "./ValueCodec.ts"

/** An annotation for the schema of a machine that handles values of any depth without recursion. */
export const withoutLimit = { "titan/hasNoDepthLimit": true } as const

const hasAnyDepth = (ast: SchemaAST.AST): boolean =>
  /^(Any|ObjectKeyword|Suspend|Unknown)$/.test(ast._tag)
  || /^effect\/schema\/(Defect|Json|MutableJson)$/.test(findRepresentation(ast)?.id ?? "")

const needsLimit = ({ ast }: Schema.Constraint, isUnbounded = hasAnyDepth): boolean =>
  ast.annotations?.["titan/hasNoDepthLimit"] !== true && allParts(ast).some(isUnbounded)

/**
 * SchemaBinary limits its own structures to about half of `requestDepthMax`, so the other levels
 * must come from JSON text inside them. Such text has an opening bracket for each level.
 */
const mayBeDeep = (bytes: Uint8Array): boolean => {
  let brackets = 0
  for (const bracket of [0x5b, 0x7b]) {
    for (let at = bytes.indexOf(bracket); at !== -1; at = bytes.indexOf(bracket, at + 1)) {
      if (++brackets > requestDepthMax / 4) return true
    }
  }
  return false
}

/** A type of `Schema.declare` doesn't show what its values contain. */
const isOpaque = (ast: SchemaAST.AST): boolean =>
  ast._tag === "Declaration" && ast.typeParameters.length === 0 && findRepresentation(ast) === undefined

/** A conversion, such as from base64, can hide the brackets of JSON text from `mayBeDeep`. */
const mayHideBrackets = ({ ast }: Schema.Constraint): boolean =>
  allParts(ast).some((part) => isOpaque(part) || (part.encoding !== undefined && allParts(part).some(hasAnyDepth)))

/** Effect wraps an overflow inside a schema's transformation in an error with a `Cause`. */
const isOverflow = (error: unknown): boolean => {
  const { cause } = propertiesOf(error)
  return isLocal(Cause.isCause(cause) ? Cause.squash(cause) : error)
}

const problem = `is nested more than ${requestDepthMax} levels deep; send a flatter value, or send it as text`

/**
 * Adds the check of depth to the other `limit` of a schema, if its values can have any depth. Only
 * servers check it, because a client's overflow does no harm: it fails that one call. They check
 * new requests, never the commands of a log.
 */
export const addTo = <T>(
  limit: Limit | undefined,
  schema: Schema.Codec<T, unknown>,
  decode: Codec<T>["decode"]
): Limit | undefined => {
  if (!needsLimit(schema, (part) => hasAnyDepth(part) || isOpaque(part))) return limit
  const isDeep = (bytes: Uint8Array): boolean =>
    Result.match(Result.try(() => decode(bytes)), {
      // A program's conversion may build a cycle from a flat request.
      onSuccess: (value) => exceeds(value, { depthMax: requestDepthMax, skipsCycles: true }),
      // Other failures pass here, because the ordinary check of the schema refuses those bytes.
      onFailure: isOverflow
    })
  const mayHide = mayHideBrackets(schema)
  const ofAnyBytes: Limit["ofBytes"] = (bytes) => (mayHide || mayBeDeep(bytes)) && isDeep(bytes) ? problem : undefined
  return {
    ofAnyBytes,
    ofValue: limit?.ofValue ?? (() => undefined),
    // Check the numbers first, because decoding a long one would stall the server.
    ofBytes: (bytes) => limit?.ofBytes(bytes) ?? ofAnyBytes(bytes)
  }
}

type Part = "events" | "result" | "timers"

/** Throws if the result, the events or the timers that a handler has returned are too deep. */
export type OutputCheck = (output: Partial<Record<Part, unknown>>) => void

/** Lists the values that get encoded. Later steps refuse a part that has another shape. */
const valuesIn: Readonly<Record<Part, (part: unknown) => ReadonlyArray<unknown>>> = {
  result: (result) => [result],
  events: (events) => Array.isArray(events) ? events : [],
  timers: (timers) =>
    (timers instanceof Map ? [...timers.values()] : Object.values(timers ?? {}))
      .map((timer) => propertiesOf(timer).command)
}

/**
 * The depth of a decoded copy decides, because the value itself may differ on a server that has
 * restored a snapshot. For example, a snapshot may drop properties that its schema lacks. The
 * first search only spares flat values that copy, so its bound is lower. If the copy fails, the
 * value itself is measured, because Effect reports some overflows as ordinary failures.
 */
const isTooDeep = <T>(value: T, { decode, encode }: Codec<T>): boolean =>
  exceeds(value, { depthMax: requestDepthMax }) &&
  exceeds(Result.getOrElse(Result.try(() => decode(encode(value))), () => value), { depthMax: outputDepthMax })

/** Returns `undefined` if the schemas themselves keep a handler's output flat. */
export const outputCheckOf = (
  parts: Readonly<Record<Part, readonly [Schema.Constraint | undefined, Codec<unknown> | undefined]>>
): OutputCheck | undefined => {
  const checked = (["result", "events", "timers"] as const).flatMap((part) => {
    const [schema, codec] = parts[part]
    return schema !== undefined && codec !== undefined && needsLimit(schema) ? [{ part, codec }] : []
  })
  return checked.length === 0 ? undefined : (output) => {
    for (const { codec, part } of checked) {
      if (output[part] === undefined || !valuesIn[part](output[part]).some((one) => isTooDeep(one, codec))) continue
      throw new Error(
        `a value in the command's ${part} is nested more than ${outputDepthMax} levels deep; return a flatter one`
      )
    }
  }
}
