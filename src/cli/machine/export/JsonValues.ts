/**
 * Converts the parts of a *tree*, the form in which a snapshot stores a state (`Tree.ts`), to JSON.
 * Types that JSON lacks get the form of Effect's JSON codec, which the HTTP API uses too.
 *
 * A tree needs no schema, except that it stores some fields under their ids (`Structs.ts`). The
 * snapshot's *layout*, its description of the schema, has their names.
 */
import * as BigDecimal from "effect/BigDecimal"
import * as Data from "effect/Data"
import * as DateTime from "effect/DateTime"
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import { literalText, type Node, type SchemaLayout } from "../../../services/machine/encoding/SchemaLayout.ts"
import { codec } from "../../../services/machine/encoding/ValueCodec.ts"
import { unmarked } from "../../../services/machine/state/Defaults.ts"
import * as Extras from "../../../services/machine/state/Extras.ts"
import * as Times from "../../../services/machine/state/Times.ts"
import { Box, type Properties, put } from "../../../services/machine/state/Tree.ts"

/** A part of the layout, or `undefined` for a value that the layout doesn't describe. */
export type Place = Node | undefined

type Struct = Extract<Node, { readonly _tag: "Struct" }>

export type Field = readonly [name: string, tree: unknown, place: Place]

type Parts = ReadonlyArray<unknown>

const numberOf = (value: number): number | string => Number.isFinite(value) ? value : String(value)

/** A time outside of the range of `Date` has no ISO text, so it stays a number. */
const isoOf = (ms: number): number | string => new Date(ms).toJSON() ?? numberOf(ms)

const timeOf = (time: DateTime.DateTime): number | string => {
  const iso = isoOf(time.epochMilliseconds)
  return time._tag === "Utc" || typeof iso !== "string" ? iso : DateTime.formatIsoZoned(time)
}

const storedTime = (schema: Schema.Codec<DateTime.DateTime, unknown>) => {
  const { decode } = codec(schema)
  return (stored: unknown): number | string =>
    timeOf(stored instanceof Uint8Array ? decode(stored) : Times.fromIrregular(stored as Times.Irregular))
}

const durationOf = (time: unknown): object => {
  if (typeof time === "bigint") return { _tag: "Nanos", value: String(time) }
  return Number.isFinite(time)
    ? { _tag: "Millis", value: time }
    : { _tag: time === Infinity ? "Infinity" : "NegativeInfinity" }
}

/** The conversions for the boxes without parts, by their types. */
const scalars = new Map<string, (stored: unknown) => unknown>([
  ["Date", (ms) => isoOf(Number(ms))],
  ["DateTimeUtc", storedTime(Schema.DateTimeUtc)],
  ["DateTimeZoned", storedTime(Schema.DateTimeZoned)],
  ["Time", storedTime(Schema.DateTimeUtc)],
  ["Duration", durationOf],
  ["BigDecimal", (parts) => BigDecimal.format(BigDecimal.make(...parts as [value: bigint, scale: number]))],
  ["RegExp", (parts) => ({ source: (parts as Parts)[0], flags: (parts as Parts)[1] })],
  ["Omitted", () => undefined]
])

/** The state has a `Redacted` value, and the operator has not asked for those. */
export class HasSecrets extends Data.TaggedError("HasSecrets") {}

/** A value has fields that are stored under ids, and its union's members name them differently. */
export class UnknownNames extends Data.TaggedError("UnknownNames") {}

export const isObject = (tree: unknown): tree is Properties =>
  typeof tree === "object" && tree !== null && !Array.isArray(tree) && !(tree instanceof Box) &&
  !(tree instanceof Uint8Array)

/** Returns true if a tree has a field that is stored under its id, at any depth. */
const hasIds = (tree: unknown): boolean => {
  if (tree instanceof Box) return hasIds(tree.value)
  if (Array.isArray(tree)) return tree.some(hasIds)
  return isObject(tree) && Object.keys(tree).some((key) => /^\0\d/.test(key) || hasIds(tree[key]))
}

export class JsonValues {
  readonly #nodes: SchemaLayout["nodes"]
  /** The fields of each struct, by the keys that a tree may have for them. */
  readonly #fields = new Map<Node, ReadonlyMap<string, Struct["fields"][number]>>()
  readonly #withSecrets: boolean

  constructor({ nodes }: SchemaLayout, withSecrets: boolean) {
    this.#nodes = nodes
    this.#withSecrets = withSecrets
    for (const node of nodes) {
      if (node._tag !== "Struct") continue
      this.#fields.set(node, new Map(node.fields.flatMap((one) => [[one.name, one], [`\0${one.id}`, one]])))
    }
  }

  get root(): Place {
    return this.#nodes[0]
  }

  /**
   * Removes the boxes that only say how a value was stored. Throws `HasSecrets` for a `Redacted`
   * that the schema doesn't declare, as under `Schema.Unknown`, because only its box shows that.
   */
  opened(tree: unknown): unknown {
    if (!(tree instanceof Box)) return tree
    const { type, value } = tree
    if ((type === "Redacted" || type === "LabelledRedacted") && !this.#withSecrets) throw new HasSecrets()
    if (type === "Unfit" || type === "LabelledRedacted") return this.opened((value as Parts)[1])
    if (type === "Precise") {
      const [leaf, encoded, exact] = value as Parts
      // Prefer the exact form of an untyped value, because JSON turns a `Map` into `{}`.
      return this.opened(leaf === "Unknown" ? exact ?? encoded : encoded)
    }
    const hasOwnForm = !(value instanceof Box) && (scalars.has(type) || type === "Option" || type === "Result")
    return hasOwnForm ? tree : this.opened(value)
  }

  /** Returns the alternatives of a place that have this kind. Only a union has several. */
  membersOf(place: Place, kind: Node["_tag"]): ReadonlyArray<Place> {
    const members = place?._tag === "Union" ? place.members.map(({ node }) => this.#nodes[node]) : [place]
    return members.filter((member) => member?._tag === kind)
  }

  #fits(struct: Struct, object: Properties): boolean {
    return Object.keys(object).every((key) => {
      const field = this.#fields.get(struct)?.get(key)
      if (field === undefined) return struct.rest.length > 0 || key === Extras.storedKey
      const type = this.#nodes[field.node]
      return type?._tag !== "Literals" || type.values.includes(literalText(unmarked(object[key])))
    })
  }

  /**
   * Returns the struct or array of the layout that describes an opened tree. A tree doesn't name
   * its member of a union, so this throws `UnknownNames` if a wrong choice could misname a field.
   */
  memberFor(place: Place, tree: unknown): Place {
    const kind = Array.isArray(tree) ? "Array" : "Struct"
    if (place?._tag !== "Union") return place?._tag === kind ? place : undefined
    const members = this.membersOf(place, kind)
    if (members.length < 2 || !(isObject(tree) || Array.isArray(tree))) return members[0]
    const fitting = isObject(tree) ? members.filter((member) => this.#fits(member as Struct, tree)) : members
    if (fitting.length !== 1 && hasIds(tree)) {
      const texts = new Set(fitting.map((member) => JSON.stringify(this.of(tree, member))))
      if (texts.size !== 1) throw new UnknownNames()
    }
    return fitting[0] ?? members[0]
  }

  itemOf(array: Place, position: number): Place {
    return array?._tag === "Array" ? this.#nodes[array.elements[position]?.node ?? array.rest[0] ?? -1] : undefined
  }

  /** Returns the name and the place of the field that a tree has under `key`. */
  fieldOf(struct: Place, key: string, tree?: unknown): Field {
    if (struct?._tag !== "Struct") return [key, tree, undefined]
    const field = this.#fields.get(struct)?.get(key)
    if (field !== undefined) return [field.name, tree, this.#nodes[field.node]]
    return [key.startsWith("\0\0") ? key.slice(1) : key, tree, this.#nodes[struct.rest[0]?.node ?? -1]]
  }

  /** Lists the fields under these keys, including those that the schema doesn't declare. */
  fieldsOf(struct: Place, object: Properties, keys: ReadonlyArray<string> = Object.keys(object)): ReadonlyArray<Field> {
    const fields: Array<Field> = []
    for (const key of keys) {
      if (key !== Extras.storedKey || struct === undefined) fields.push(this.fieldOf(struct, key, object[key]))
      else for (const [name, , raw] of object[key] as ReadonlyArray<Parts>) fields.push([String(name), raw, undefined])
    }
    return fields
  }

  #ofBox({ type, value }: Box, place: Place): unknown {
    const scalar = scalars.get(type)
    if (scalar !== undefined) return scalar(value)
    const [side, part] = value as readonly [number?, unknown?]
    if (side === undefined) return { _tag: "None" }
    const generic = this.membersOf(place, "Generic").find((one) => one?._tag === "Generic" && one.type === type)
    const json = this.of(part, generic?._tag === "Generic" ? this.#nodes[generic.of[side] ?? -1] : undefined)
    if (type === "Option") return { _tag: "Some", value: json }
    return side === 0 ? { _tag: "Success", success: json } : { _tag: "Failure", failure: json }
  }

  /** Returns a value that `JSON.stringify` writes without loss or error. */
  of(stored: unknown, place: Place): unknown {
    const tree = this.opened(stored)
    if (typeof tree === "number") return numberOf(tree)
    if (typeof tree === "bigint" || typeof tree === "symbol") return String(tree)
    if (typeof tree !== "object" || tree === null) return tree
    if (tree instanceof Uint8Array) return Buffer.from(tree.buffer, tree.byteOffset, tree.length).toString("base64")
    if (tree instanceof Box) return this.#ofBox(tree, place)
    const member = this.memberFor(place, tree)
    if (Array.isArray(tree)) return tree.map((item, i) => this.of(item, this.itemOf(member, i)))
    const json: Properties = {}
    for (const [name, part, inner] of this.fieldsOf(member, tree as Properties)) put(json, name, this.of(part, inner))
    return json
  }
}
