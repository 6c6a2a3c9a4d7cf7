/** Turns the JSON Schemas of procedures into short types for people, and into example values. */

/** The keywords of JSON Schema that the page reads. */
export interface Shape {
  readonly $ref?: string
  readonly $defs?: Readonly<Record<string, Shape>>
  readonly type?: string
  readonly format?: string
  readonly enum?: ReadonlyArray<unknown>
  readonly anyOf?: ReadonlyArray<Shape>
  readonly oneOf?: ReadonlyArray<Shape>
  readonly properties?: Readonly<Record<string, Shape>>
  readonly required?: ReadonlyArray<string>
  readonly additionalProperties?: Shape | boolean
  readonly prefixItems?: ReadonlyArray<Shape>
  readonly items?: Shape | boolean
  readonly minimum?: number
  readonly exclusiveMinimum?: number
  readonly default?: unknown
  readonly examples?: ReadonlyArray<unknown>
}

/**
 * The definitions that a `$ref` may still expand to. Each is removed while it is being expanded, so
 * that a recursive type doesn't loop.
 */
type Definitions = Readonly<Record<string, Shape>>

const nameOf = (reference: string): string => {
  const escaped = decodeURIComponent(reference.slice(reference.lastIndexOf("/") + 1))
  return escaped.replaceAll("~1", "/").replaceAll("~0", "~")
}

const enter = (reference: string, definitions: Definitions): readonly [Shape | undefined, Definitions] => {
  const { [nameOf(reference)]: shape, ...others } = definitions
  return [shape, others]
}

/**
 * Recognizes the texts "Infinity" and "NaN", which the JSON Schema of every `Schema.Number` allows.
 * The page leaves them out, so that the type reads as a plain number.
 */
const isNonFinite = (shape: Shape): boolean => shape.enum?.join() === "Infinity,-Infinity,NaN"

const membersOf = ({ anyOf, oneOf }: Shape): ReadonlyArray<Shape> | undefined =>
  (anyOf ?? oneOf)?.filter((member) => !isNonFinite(member))

const objectText = ({ additionalProperties, properties = {}, required = [] }: Shape, all: Definitions): string => {
  const fields = Object.entries(properties).map(([name, shape]) =>
    `${name}${required.includes(name) ? "" : "?"}: ${textOf(shape, all)}`
  )
  if (typeof additionalProperties === "object") fields.push(`[key]: ${textOf(additionalProperties, all)}`)
  return fields.length === 0 ? "{}" : `{ ${fields.join(", ")} }`
}

const arrayText = ({ items, prefixItems = [] }: Shape, all: Definitions): string => {
  const rest = typeof items === "object" ? `Array<${textOf(items, all)}>` : undefined
  if (prefixItems.length === 0) return rest ?? "array"
  const first = prefixItems.map((item) => textOf(item, all))
  return `[${(rest === undefined ? first : [...first, `...${rest}`]).join(", ")}]`
}

const alternativesOf = (shape: Shape, all: Definitions): ReadonlyArray<string> => {
  if (shape.$ref !== undefined) {
    const [defined, others] = enter(shape.$ref, all)
    return defined === undefined ? [nameOf(shape.$ref)] : alternativesOf(defined, others)
  }
  if (shape.enum !== undefined) return shape.enum.map((value) => JSON.stringify(value))
  const members = membersOf(shape)
  if (members !== undefined) return [...new Set(members.flatMap((member) => alternativesOf(member, all)))]
  if (shape.type === "object") return [objectText(shape, all)]
  return [shape.type === "array" ? arrayText(shape, all) : shape.format ?? shape.type ?? "any"]
}

const textOf = (shape: Shape, all: Definitions): string => alternativesOf(shape, all).join(" | ")

/** Returns one text for each member of a union. Example: `{ item: string, count?: integer }`. */
export const describe = (shape: Shape): ReadonlyArray<string> => alternativesOf(shape, shape.$defs ?? {})

const valueOf = (shape: Shape, all: Definitions): unknown => {
  const given = shape.examples?.[0] ?? shape.default ?? shape.enum?.[0]
  if (given !== undefined) return given
  if (shape.$ref !== undefined) {
    const [defined, others] = enter(shape.$ref, all)
    return defined === undefined ? null : valueOf(defined, others)
  }
  const [member] = membersOf(shape) ?? []
  if (member !== undefined) return valueOf(member, all)
  switch (shape.type) {
    case "object":
      return Object.fromEntries((shape.required ?? []).map((key) => [key, valueOf(shape.properties?.[key] ?? {}, all)]))
    case "array":
      return (shape.prefixItems ?? []).map((item) => valueOf(item, all))
    case "integer":
    case "number":
      return Math.max(0, shape.minimum ?? 0, Math.floor(shape.exclusiveMinimum ?? -1) + 1)
    case "string":
      return ""
    case "boolean":
      return false
    default:
      return null
  }
}

/**
 * Returns example JSON with the schema's required fields, for the user to complete. The example
 * values may violate the schema's other constraints.
 */
export const example = (shape: Shape): string => JSON.stringify(valueOf(shape, shape.$defs ?? {}))
