/**
 * Finds the procedures whose stored idempotency keys a new program would no longer match, because
 * it has renamed the procedure, or has removed or edited its `primaryKey`. Comparing the source of
 * `primaryKey` wouldn't work, because bundlers change it. So this module compares the keys that the
 * two programs compute for a sample command. The hash of that key is the procedure's *mark*.
 */
import * as Arr from "effect/Array"
import * as Result from "effect/Result"
import type * as SchemaAST from "effect/SchemaAST"
import { AmbientValues } from "../audit/AmbientValues.ts"
import type { KeyRecord } from "../encoding/KeyEntries.ts"
import { resolved } from "../encoding/SchemaLayout.ts"
import type { Delivery } from "../interface/NodeHooks.ts"
import { hashOf } from "../keys/Fingerprints.ts"
import { rule, tagOf } from "../keys/KeyedCommands.ts"
import type { Contract, Versions } from "./Contract.ts"

const depthMax = 4

const shortHashOf = (text: string): Buffer => Buffer.from(hashOf(text), "latin1").subarray(0, 8)

const isEmpty = ({ _tag }: SchemaAST.AST): boolean => _tag === "Null" || _tag === "Undefined"

/**
 * Builds a sample value for a schema. It depends only on the names and kinds of fields, so a new
 * check or literal doesn't change it. The log stores hashes of the keys of these samples, so the
 * result for a schema must never change.
 */
const sampleOf = (given: SchemaAST.AST, path: string, depth: number): unknown => {
  const ast = resolved(given)
  const inner = (part: SchemaAST.AST | undefined, step = ""): unknown =>
    part === undefined || depth > depthMax ? undefined : sampleOf(part, path + step, step === "" ? depth : depth + 1)
  switch (ast._tag) {
    case "Number":
      return shortHashOf(path).readUInt32BE()
    case "BigInt":
      return shortHashOf(path).readBigUInt64BE()
    case "Boolean":
      return true
    case "Objects":
      return Object.fromEntries(ast.propertySignatures.map(({ name, type }) => [name, inner(type, `.${String(name)}`)]))
    case "Arrays":
      return [...ast.elements, ...ast.rest].map((type, i) => inner(type, `.${i}`))
    case "Union":
      return inner(ast.types.find((type) => !isEmpty(type)))
    default:
      // A class has its fields in its only type parameter. Anything else becomes text, with spaces
      // and capitals, so that adding `trim` or `toLowerCase` to a `primaryKey` changes the key.
      return ast._tag === "Declaration" && ast.typeParameters[0]?._tag === "Objects"
        ? inner(ast.typeParameters[0])
        : ` Sample${path} `
  }
}

/** Returns the literal in the field `_tag` of a struct, if it has one. */
export const tagIn = (ast: SchemaAST.AST): unknown => {
  const type = ast._tag === "Objects" ? ast.propertySignatures.find(({ name }) => name === "_tag")?.type : undefined
  return type?._tag === "Literal" ? type.literal : undefined
}

/** Returns one sample command for each procedure that has a `primaryKey`. */
const samplesOf = ({ schemas: { command: { ast }, [rule]: keys } }: Contract): ReadonlyArray<object> =>
  (ast._tag === "Union" ? ast.types : [ast]).flatMap((member) => {
    const _tag = tagIn(member)
    return typeof _tag === "string" && keys?.tags.has(_tag) ? [{ ...sampleOf(member, "", 0) as object, _tag }] : []
  })

/**
 * The mark of a procedure whose `primaryKey` throws on the sample, or depends on a clock or random
 * numbers.
 */
export const unknown = ""

/** Returns true if `keyOf` reads a clock or random numbers, or gives another key the next time. */
const isUnstable = (keyOf: () => unknown): boolean => {
  const ambient = new AmbientValues()
  const key = ambient.during(keyOf)
  return ambient.readings.size > 0 || key !== keyOf()
}

/** Returns the mark for a sample command, or `undefined` if the command has no key. */
const markOf = ({ schemas }: Contract, command: unknown): string | undefined => {
  const keyOf = (): string | undefined => schemas[rule]?.keyOf?.(command as never)
  try {
    if (isUnstable(keyOf)) return unknown
    const key = keyOf()
    return key && shortHashOf(key).toString("base64url")
  } catch {
    return unknown
  }
}

/**
 * Returns the marks of a version's procedures, by tag, for recording in the log. Returns
 * `undefined` if the version wasn't made with `Machine`.
 */
export const recordOf = (contract: Contract): KeyRecord | undefined =>
  contract.schemas[rule] && {
    version: contract.version,
    marks: Object.fromEntries(
      samplesOf(contract).map((one) => [tagOf(one), markOf(contract, one) ?? unknown] as const)
        .toSorted(([a], [b]) => a < b ? -1 : 1)
    )
  }

/**
 * Returns true if `next` still computes the same idempotency keys as the procedure `tag`, whose
 * mark is `mark`. Any procedure of `next` with that mark will do, because a renamed procedure can
 * keep the keys of its former name.
 */
const isKept = (tag: string, mark: string, next: Contract): boolean => {
  const marks = recordOf(next)?.marks ?? {}
  if (mark !== unknown) return Object.values(marks).includes(mark)
  return Object.hasOwn(marks, tag) || next.schemas[rule]?.shared?.includes(tag) === true
}

const notDropped = ({ schemas }: Contract, tags: ReadonlyArray<string>): ReadonlyArray<string> =>
  tags.filter((tag) => schemas[rule]?.dropped?.includes(tag) !== true)

const harmOf = (tags: ReadonlyArray<string>): string =>
  `would not find the idempotency keys of ${tags.join(" and ")}, so a repeated call would run again`

const cureFor = (tags: ReadonlyArray<string>): string =>
  "Keep the procedure, its primaryKey as it was, and the option sharedKeys if an earlier release had it. If you call "
  + "setPayload, which removes the key, use Rpc.make instead. A new name needs the next version, with convert and "
  + `sharedKeys: { NewName: "${tags[0]}" }. To give up the keys, pause these calls until every server and client has `
  + `the release, and give Machine.make dropKeys: ${JSON.stringify(tags)} (docs/change-machines.md#idempotency-keys)`

/** Returns the procedures whose keys `next` loses, unless it lists them in `dropKeys`. */
const lostBy = (previous: Contract, next: Contract): ReadonlyArray<string> => {
  const convert = next.conversions?.command ?? ((old: unknown): unknown => old)
  const lost = samplesOf(previous).flatMap((sample) => {
    const tag = tagOf(sample)
    const before = markOf(previous, sample) ?? unknown
    // Count the mark as unknown if the conversion throws. It may do so because of the sample's
    // made-up values, or because the next version has removed this procedure.
    const after = Result.getOrElse(Result.try(() => markOf(next, convert(sample))), () => unknown)
    const isCompared = before !== unknown && after !== unknown && after !== undefined
    return (isCompared ? before === after : isKept(tag, before, next)) ? [] : [tag]
  })
  return notDropped(next, lost)
}

/** Returns the procedures whose keys any version of `chain` after `version` loses. */
export const lostAfter = (chain: Versions, version: number): ReadonlyArray<string> => {
  const later = chain.filter((one) => one.version >= version)
  return Arr.zipWith(later, later.slice(1), lostBy).flat()
}

/** Returns the reason why a machine with stored keys must not switch to `next`, if there is one. */
export const switchProblem = (previous: Contract, next: Contract): string | undefined => {
  const tags = lostBy(previous, next)
  return tags.length === 0 ? undefined : `version ${next.version} ${harmOf(tags)}. ${cureFor(tags)}`
}

/** Describes the stored keys that this program's version would no longer find, if there are any. */
export const lossSince = ({ marks }: KeyRecord, own: Contract): ReturnType<Delivery["lossOf"]> => {
  const tags = notDropped(own, Object.entries(marks).flatMap(([tag, mark]) => isKept(tag, mark, own) ? [] : [tag]))
  return tags.length === 0 ? undefined : { harm: harmOf(tags), cure: cureFor(tags) }
}
