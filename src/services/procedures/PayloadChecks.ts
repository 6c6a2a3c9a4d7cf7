/**
 * Refuses JSON payloads that a procedure's schema would accept, but misread. The JSON route and a
 * machine's `protocol` share these checks.
 */
import * as Arr from "effect/Array"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import { allParts, changed, findRepresentation } from "../machine/encoding/SchemaLayout.ts"
import { listName } from "../machine/keys/FilledFields.ts"
import * as JsonText from "../text/JsonText.ts"

type AnySchema = Schema.Codec<unknown, unknown>
type Checks = ReadonlyArray<SchemaAST.Check<never>>

const quoted = (name: string): string => JSON.stringify(name.slice(0, 100))

const isoDate =
  /^((?:\d{4}|[+-]\d{6})-\d\d-\d\d)(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d)(?:\[.+\])?)?$/i

/**
 * Accepts only unambiguous dates. JavaScript guesses the meaning of `01/02/2024`, moves 30 February
 * to March, and reads a time without an offset in the server's zone. If a space instead of `T`
 * separates the date from the time, JavaScript also reads the year 0001 as 2001.
 */
const clearDate = Schema.makeFilter((text: string) => {
  const day = isoDate.exec(text)?.[1]
  return (day !== undefined && !/^00.{8} /.test(text) && new Date(day).toJSON()?.startsWith(day) === true)
    || "must be a date that exists, written like 2024-01-31, 2024-01-31T10:00:00Z or 2024-01-31T10:00:00+01:00"
})

const zonedExample = "2024-01-31T10:00:00.000+01:00[Europe/Berlin]"

const decimal = "[+-]?(?:\\d+(?:\\.\\d*)?|\\.\\d+)(?:[eE][+-]?\\d+)?"

/** Requires a text to look like a number. Otherwise "" would become 0, and any word NaN. */
const written = (pattern: string, example: string): SchemaAST.Check<string> =>
  Schema.isPattern(new RegExp(`^${pattern}$`, "u"), { message: `must be a number, written like "${example}"` })

const wholeText = written("\\s*(?:[+-]?\\d+|0[xX][\\da-fA-F]+)\\s*", "42")
const decimalText = written(decimal, "19.99")
const numberText = written(`\\s*(?:${decimal}|0[xX][\\da-fA-F]{1,13}|[+-]?Infinity|NaN)\\s*`, "19.99")

/**
 * Returns a problem if parsing would round the number. Skips `Infinity` and `NaN`, and hexadecimal
 * numbers, which the patterns keep short enough to be exact.
 */
const roundingOf = (text: string): string | undefined =>
  /[xn]/i.test(text) ? undefined : JsonText.roundingOf(text.trim())

const unrounded = Schema.makeFilter(roundingOf)

const exactJson = Schema.makeFilter((text: string) =>
  Result.isSuccess(Result.try(() => JSON.parse(text))) ? JsonText.lossIn(text, { hasExactNumbers: true }) : undefined
)

/** A `HashMap` compares its keys by their content, but JavaScript's `Map` by their identity. */
const repetitionIn = (keys: ReadonlyArray<unknown>, isByContent: boolean = false): string | undefined =>
  (isByContent ? Arr.dedupe(keys).length : new Set(keys).size) === keys.length
    ? undefined
    : "has a key twice"

/**
 * Refuses a map with a repeated key, of which one entry would be lost. It compares the decoded
 * keys, because a schema may read `"a"` and `" a"` alike.
 */
const mapCheck = (
  key: SchemaAST.AST,
  isByContent: boolean
): SchemaAST.Check<ReadonlyArray<readonly [unknown, unknown]>> => {
  const decode = Schema.decodeUnknownOption(Schema.make<AnySchema>(key))
  return Schema.makeFilter((entries) =>
    repetitionIn(entries.flatMap(([one]) => Option.toArray(decode(one))), isByContent)
  )
}

/**
 * Refuses a record in which two keys decode to the same key, as the number keys `"1"` and `"01"`
 * do. Also refuses a number key that parsing would round. If the record `hasOnlyTheseKeys`, it
 * refuses a key that doesn't fit, whose entry `RpcServer` would drop.
 */
const recordCheck = (key: SchemaAST.AST, hasOnlyTheseKeys: boolean): SchemaAST.Check<object> => {
  const record = Schema.make<Schema.Codec<object>>(
    new SchemaAST.Objects([], [new SchemaAST.IndexSignature(key, Schema.Null.ast)])
  )
  const decode = Schema.decodeUnknownOption(record)
  return Schema.makeFilter((all) => {
    const names: Array<string> = []
    for (const given of Object.keys(all)) {
      const read = Object.keys(Option.getOrElse(decode({ [given]: null }), () => ({})))
      if (read.length === 0 && hasOnlyTheseKeys) return `can't have the key ${quoted(given)}`
      const rounding = read[0] === String(Number(given)) ? roundingOf(given) : undefined
      if (rounding !== undefined) return rounding
      names.push(...read)
    }
    return repetitionIn(names)
  })
}

interface Rule {
  readonly checks: Checks
  /** Describes the expected text, such as a date, in the procedure's JSON Schema. */
  readonly annotations?: Schema.Annotations.Documentation<string>
}

/**
 * Returns the checks that a JSON value must pass before `link` converts it to the type `ast`, such
 * as a text to a date. The checks assume the type's standard text format. To see whether `link`
 * uses that format, this function decodes and encodes a sample text with it. If a program has
 * defined its own format, such as `31.01.2024` or `12%`, the value gets no checks.
 */
const ruleOf = (ast: SchemaAST.AST, { to, transformation }: SchemaAST.Link): Rule | undefined => {
  const type = findRepresentation(ast)?.id?.replace("effect/schema/", "") ?? ast._tag
  const key = ast._tag === "Declaration" && /^(Hash|Readonly)Map$/.test(type) ? ast.typeParameters[0] : undefined
  if (key !== undefined && to._tag === "Arrays" && to.rest[0]?._tag === "Arrays") {
    return { checks: [mapCheck(key, type === "HashMap")] }
  }
  if (to._tag !== "String") return undefined
  if (to.annotations?.expected === Schema.toEncoded(Schema.fromJsonString(Schema.Unknown)).ast.annotations?.expected) {
    return { checks: [exactJson] }
  }
  const encoding = [new SchemaAST.Link(Schema.String.ast, transformation)]
  const alone = Schema.make<AnySchema>(changed(ast, { encoding, checks: undefined, context: undefined }))
  const rewrites = (text: string, expected: string = text): boolean =>
    Result.getOrUndefined(Result.try(() => Schema.encodeSync(alone)(Schema.decodeSync(alone)(text)))) === expected
  switch (type) {
    case "Date":
    case "DateTimeUtc":
      return rewrites("2024-01-31T10:00:00.000Z")
        ? { checks: [clearDate], annotations: { format: "date-time" } }
        : undefined
    case "DateTimeZoned":
      return rewrites(zonedExample) ? { checks: [clearDate], annotations: { examples: [zonedExample] } } : undefined
    case "BigDecimal":
      return rewrites("1e1", "10") ? { checks: [decimalText], annotations: { format: "decimal" } } : undefined
    case "BigInt":
      return to.checks === undefined && rewrites("0x10", "16") ? { checks: [wholeText] } : undefined
    case "Number":
      return rewrites("0x10", "16") ? { checks: [numberText, unrounded] } : undefined
    default:
      return undefined
  }
}

const withRule = (ast: SchemaAST.AST, rule: Rule | undefined): SchemaAST.AST =>
  rule === undefined ? ast : changed(ast, {
    checks: [...ast.checks ?? [], ...rule.checks],
    annotations: { ...rule.annotations, ...ast.annotations }
  })

/**
 * Applies `replace` to each schema that is nested directly in `ast`. Returns the results as an
 * object whose properties replace those of `ast`.
 */
const mappedParts = (ast: SchemaAST.AST, replace: (part: SchemaAST.AST) => SchemaAST.AST): object => {
  switch (ast._tag) {
    case "Objects":
      return {
        propertySignatures: ast.propertySignatures.map(({ name, type }) =>
          new SchemaAST.PropertySignature(name, replace(type))
        ),
        indexSignatures: ast.indexSignatures.map(({ parameter, type }) =>
          new SchemaAST.IndexSignature(replace(parameter), replace(type))
        )
      }
    case "Arrays":
      return { elements: ast.elements.map(replace), rest: ast.rest.map(replace) }
    case "Union":
      return { types: ast.types.map(replace) }
    case "Declaration":
      return { typeParameters: ast.typeParameters.map(replace) }
    case "Suspend":
      return { thunk: () => replace(ast.thunk()) }
    default:
      return {}
  }
}

/** Refuses an unknown field. `RpcServer` would drop it, and the call would run without it. */
const unknownFieldCheck = (ast: SchemaAST.Objects): SchemaAST.Check<object> => {
  const names = ast.propertySignatures.map(({ name }) => String(name)).filter((name) => name !== listName)
  const known = new Set([listName, ...names])
  return Schema.makeFilter((all) => {
    const given = Predicate.isObject(all) ? Object.keys(all) : []
    const unknown = given.find((name) => !known.has(name) && Reflect.get(all, name) !== undefined)
    return unknown === undefined
      || `not applied: this server knows no field ${quoted(unknown)} here, but only {${names.join(", ")}}. `
        + "Remove the field, or deploy the release that has it to the servers first"
  })
}

/**
 * Returns the properties to set on `ast` so that the checks of keys get an object as it was sent.
 * An ordinary check gets the decoded object, in which keys such as `"1"` and `"01"` have already
 * merged into one.
 */
const keyChecks = (ast: SchemaAST.AST, refusesUnknown: boolean): object => {
  if (ast._tag !== "Objects") return {}
  const { indexSignatures, propertySignatures } = ast
  const checks = indexSignatures.flatMap(({ parameter }) =>
    allParts(parameter).some(({ _tag, checks, encoding }) => _tag !== "String" || checks || encoding)
      ? [recordCheck(parameter, indexSignatures.length === 1 && propertySignatures.length === 0)]
      : []
  )
  const isStruct = indexSignatures.length === 0 && ast.encoding === undefined
  if (isStruct && refusesUnknown) checks.push(unknownFieldCheck(ast))
  return checks.length === 0 ? {} : { encodingChecks: [...ast.encodingChecks ?? [], ...checks] }
}

/**
 * Returns the properties to set on a declared type, such as `BigDecimal`, so that the conversion
 * which Effect later derives for JSON has its checks.
 */
const derivedChecks = (ast: SchemaAST.AST): object => {
  if (ast._tag !== "Declaration" || ast.encoding !== undefined) return {}
  const name = ast.annotations?.toCodecJson === undefined ? "toCodec" : "toCodecJson"
  const derive = ast.annotations?.[name]
  if (typeof derive !== "function") return {}
  const checked = (typeParameters: unknown): SchemaAST.Link | undefined => {
    const link: SchemaAST.Link | undefined = derive(typeParameters)
    return link && new SchemaAST.Link(withRule(link.to, ruleOf(ast, link)), link.transformation)
  }
  return { annotations: { ...ast.annotations, [name]: checked } }
}

/**
 * Returns a function that adds a check wherever a conversion would silently change a value. The
 * checks apply only to requests, never to commands that are read from the log.
 */
const checkAdder = (refusesUnknown: boolean): (ast: SchemaAST.AST) => SchemaAST.AST => {
  const known = new Map<SchemaAST.AST, SchemaAST.AST>()
  const strict = (ast: SchemaAST.AST): SchemaAST.AST => {
    const found = known.get(ast)
    if (found !== undefined) return found
    const encoding = ast.encoding?.map((link, i) =>
      new SchemaAST.Link(withRule(strict(link.to), i === 0 ? ruleOf(ast, link) : undefined), link.transformation)
    )
    const mapped = changed(ast, { ...mappedParts(ast, strict), encoding })
    const made = changed(mapped, { ...keyChecks(mapped, refusesUnknown), ...derivedChecks(ast) })
    known.set(ast, made)
    return made
  }
  return strict
}

/** Returns the JSON codec of a schema, with the checks. */
export const strictCodec = (schema: AnySchema): AnySchema =>
  Schema.make<AnySchema>(checkAdder(false)(Schema.toCodecJson(schema).ast))

/**
 * Returns a function that adds the checks to a payload's schema, for an `RpcServer`, which chooses
 * the format itself. A part that several payloads share stays shared, so that an OpenRPC document
 * defines it once. The proxy keeps the schema's other members, such as its `fields` and its class,
 * and spares a program without RPC the work of adding the checks.
 */
export const strictPayloads = (): <S extends Schema.Top>(schema: S) => S => {
  const withChecks = checkAdder(true)
  return (schema) =>
    new Proxy(schema, { get: (target, name) => name === "ast" ? withChecks(target.ast) : Reflect.get(target, name) })
}
