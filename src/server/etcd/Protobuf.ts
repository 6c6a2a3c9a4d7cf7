/**
 * Declares Protocol Buffers messages in code. Each declaration gives the type of a message, and the
 * descriptor with which `@bufbuild/protobuf` encodes and decodes it.
 */
import {
  create,
  createFileRegistry,
  type DescField,
  type DescMessage,
  fromBinary,
  fromJson,
  type JsonValue,
  ScalarType,
  toBinary
} from "@bufbuild/protobuf"
import {
  FieldDescriptorProto_Label as Label,
  FieldDescriptorProto_Type as Type,
  FileDescriptorProtoSchema
} from "@bufbuild/protobuf/wkt"
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"

/** A field with its number. `T` is the type of its value. */
interface Field<T> {
  readonly number: number
  readonly type: Type
  readonly isRepeated: boolean
  /** The name of the message or enum. */
  readonly typeName?: () => string
  /** Never set. It only carries the type `T`. */
  readonly value?: T
}

/** A group of fields, of which at most one is set in a message. */
interface OneOf<T> {
  readonly oneof: Fields
  readonly value?: T
}

type Fields = Readonly<Record<string, Field<unknown>>>
type Declared = Readonly<Record<string, Field<unknown> | OneOf<unknown>>>

/** The property of a field: `range_end` becomes `rangeEnd`. */
type PropertyOf<Name> = Name extends `${infer First}_${infer Rest}` ? `${First}${Capitalize<PropertyOf<Rest>>}` : Name

type Simplify<T> = { readonly [K in keyof T]: T[K] }

type TypeIn<F extends Declared> = Simplify<
  { readonly [K in keyof F as PropertyOf<K>]: F[K] extends { readonly value?: infer T } ? T : never }
>

type ChoiceOf<F extends Fields> =
  | {
    readonly [K in keyof F]: { readonly case: PropertyOf<K>; readonly value: F[K] extends Field<infer T> ? T : never }
  }[
    keyof F
  ]
  | { readonly case: undefined; readonly value?: undefined }

/** A message to encode: absent fields have the default of their type. */
export type Given<T> = T extends Uint8Array | bigint | number | string | boolean | undefined ? T
  : T extends ReadonlyArray<infer Item> ? ReadonlyArray<Given<Item>>
  : T extends { readonly case: unknown } ?
    T extends { readonly case: infer C; readonly value?: infer V } ? { readonly case: C; readonly value: Given<V> } : T
  : { readonly [K in keyof T]?: Given<T[K]> | undefined }

export interface Message<T> {
  readonly name: string
  readonly fields: () => Declared
  readonly value?: T
}

/** The type of a decoded message. */
export type TypeOf<M> = M extends Message<infer T> ? T : never

export interface Enum<T extends string> {
  readonly name: string
  readonly values: ReadonlyArray<T>
}

const packageName = "etcd"
const messages: Array<Message<unknown>> = []
const enums: Array<Enum<string>> = []

const field = <T>(number: number, type: Type, typeName?: () => string): Field<T> => ({
  number,
  type,
  isRepeated: false,
  ...(typeName === undefined ? {} : { typeName })
})

export const bytes = (number: number): Field<Uint8Array> => field(number, Type.BYTES)
export const text = (number: number): Field<string> => field(number, Type.STRING)
export const flag = (number: number): Field<boolean> => field(number, Type.BOOL)
export const int64 = (number: number): Field<bigint> => field(number, Type.INT64)
export const uint64 = (number: number): Field<bigint> => field(number, Type.UINT64)
export const uint32 = (number: number): Field<number> => field(number, Type.UINT32)

/** Declares an enum field. Its value is a position in the list of `values`. */
export const choice = (number: number, values: Enum<string>): Field<number> =>
  field(number, Type.ENUM, () => values.name)

export const message = <T>(number: number, of: () => Message<T>): Field<T | undefined> =>
  field(number, Type.MESSAGE, () => of().name)

export const list = <T>(item: Field<T>): Field<ReadonlyArray<NonNullable<T>>> =>
  ({ ...item, isRepeated: true }) as Field<
    ReadonlyArray<NonNullable<T>>
  >

export const oneOf = <const F extends Fields>(fields: F): OneOf<ChoiceOf<F>> => ({ oneof: fields })

export const declareEnum = <const T extends string>(name: string, values: ReadonlyArray<T>): Enum<T> => {
  const declared = { name, values }
  enums.push(declared)
  return declared
}

/** Declares a message. `fields` is a function, because messages may contain each other. */
export const declare = <F extends Declared>(name: string, fields: () => F): Message<TypeIn<F>> => {
  const declared = { name, fields }
  messages.push(declared)
  return declared
}

const describeField = (
  name: string,
  { isRepeated, number, type, typeName }: Field<unknown>,
  choice: { readonly oneofIndex?: number } = {}
) => ({
  ...choice,
  name,
  // Requests in JSON may name the field in camel case too, such as `rangeEnd` for `range_end`.
  jsonName: name.replaceAll(/_(.)/g, (_, letter: string) => letter.toUpperCase()),
  number,
  type,
  label: isRepeated ? Label.REPEATED : Label.OPTIONAL,
  ...(typeName === undefined ? {} : { typeName: `.${packageName}.${typeName()}` })
})

const describeMessage = ({ fields, name }: Message<unknown>) => {
  const all = Object.entries(fields())
  const choices = all.flatMap(([key, value]) => "oneof" in value ? [{ name: key, fields: value.oneof }] : [])
  return {
    name,
    oneofDecl: choices.map((one) => ({ name: one.name })),
    field: [
      ...all.flatMap(([key, value]) => "oneof" in value ? [] : [describeField(key, value)]),
      ...choices.flatMap((one, oneofIndex) =>
        Object.entries(one.fields).map(([key, value]) => describeField(key, value, { oneofIndex }))
      )
    ]
  }
}

/**
 * The descriptors of all messages. They are built on first use, because all messages are declared
 * by then.
 */
let registry: ReturnType<typeof createFileRegistry> | undefined

const descriptorOf = ({ name }: Message<unknown>): DescMessage => {
  registry ??= createFileRegistry(
    create(FileDescriptorProtoSchema, {
      name: "etcd.proto",
      package: packageName,
      syntax: "proto3",
      messageType: messages.map(describeMessage),
      enumType: enums.map(({ name, values }) => ({
        name,
        value: values.map((value, number) => ({ name: value, number }))
      }))
    }),
    () => undefined
  )
  const found = registry.getMessage(`${packageName}.${name}`)
  if (found === undefined) throw new Error(`the message ${name} is not declared`)
  return found
}

const descriptors = new Map<Message<unknown>, DescMessage>()

export const descriptor = (of: Message<unknown>): DescMessage => {
  const known = descriptors.get(of)
  if (known !== undefined) return known
  const found = descriptorOf(of)
  descriptors.set(of, found)
  return found
}

export type { JsonValue } from "@bufbuild/protobuf"

export const encode = <T>(of: Message<T>, value: Given<T>): Uint8Array => {
  const described = descriptor(of)
  return toBinary(described, create(described, value as Record<string, unknown>))
}

/** The most items that are encoded before other work may run. */
const itemsMax = 1000

/** Splits a long list into parts, each short enough to encode without yielding. */
const partsOf = (items: ReadonlyArray<unknown>): ReadonlyArray<ReadonlyArray<unknown>> =>
  Array.from(
    { length: Math.ceil(items.length / itemsMax) },
    (_, i) => items.slice(i * itemsMax, (i + 1) * itemsMax)
  )

/**
 * Encodes a message whose list `property` may be long, and lets other work run in between. Each
 * part of the list is encoded as a message of its own. Protobuf reads concatenated messages as one
 * message with the items of all.
 */
export const encodeLong = <T>(
  of: Message<T>,
  value: Given<T>,
  property: keyof T & string
): Effect.Effect<Uint8Array> => {
  const whole = value as Readonly<Record<string, unknown>>
  const items: unknown = whole[property]
  if (!Array.isArray(items) || items.length <= itemsMax) return Effect.sync(() => encode(of, value))
  const described = descriptor(of)
  return Effect.forEach(partsOf(items), (part, i) =>
    Effect.map(Effect.yieldNow, () => {
      const others = i === 0 ? whole : {}
      return toBinary(described, create(described, { ...others, [property]: part }))
    })).pipe(Effect.map((parts) => Buffer.concat(parts)))
}

/** Throws if the bytes are not such a message. */
export const decode = <T>(of: Message<T>, encoded: Uint8Array): T => fromBinary(descriptor(of), encoded) as T

const isDefault = (value: unknown): boolean =>
  value === undefined || value === 0 || value === 0n || value === false || value === "" ||
  ((value instanceof Uint8Array || Array.isArray(value)) && value.length === 0)

const valueToJson = (field: DescField, value: unknown): JsonValue => {
  if (value instanceof Uint8Array) {
    return Buffer.from(value.buffer, value.byteOffset, value.length).toString("base64")
  }
  if (Array.isArray(value)) return value.map((one) => valueToJson(field, one))
  if (field.message !== undefined) return messageToJson(field.message, value as Readonly<Record<string, unknown>>)
  if (typeof value === "number" && field.enum !== undefined) return field.enum.value[value]?.name ?? value
  return typeof value === "bigint" ? String(value) : value as JsonValue
}

/**
 * Converts a message to JSON. The library's `toJson` takes ten times as long, because it builds
 * Base64 one character at a time.
 */
const messageToJson = ({ fields }: DescMessage, message: Readonly<Record<string, unknown>>): JsonValue => {
  const json: Record<string, JsonValue> = {}
  for (const field of fields) {
    if (field.oneof === undefined) {
      const value = message[field.localName]
      if (!isDefault(value)) json[field.name] = valueToJson(field, value)
      continue
    }
    const chosen = message[field.oneof.localName] as { readonly case?: string; readonly value?: unknown } | undefined
    if (chosen?.case === field.localName) json[field.name] = valueToJson(field, chosen.value)
  }
  return json
}

/** Returns the message as JSON. Fields keep their declared names, such as `range_end`. */
export const encodeJson = <T>(of: Message<T>, value: Given<T>): JsonValue =>
  messageToJson(descriptor(of), value as Readonly<Record<string, unknown>>)

/**
 * Like `encodeJson`, for a message whose list `property` may be long. Lets other work run between
 * the parts of the list.
 */
export const encodeJsonLong = <T>(
  of: Message<T>,
  value: Given<T>,
  property: keyof T & string
): Effect.Effect<JsonValue> => {
  const whole = value as Readonly<Record<string, unknown>>
  const items: unknown = whole[property]
  const described = descriptor(of)
  const field = described.fields.find(({ localName }) => localName === property)
  if (field === undefined || !Array.isArray(items) || items.length <= itemsMax) {
    return Effect.sync(() => encodeJson(of, value))
  }
  const parts = partsOf(items)
  return Effect.map(
    Effect.forEach(parts, (part) => Effect.map(Effect.yieldNow, () => part.map((one) => valueToJson(field, one)))),
    (encoded) =>
      Object.assign({}, messageToJson(described, { ...whole, [property]: [] }), {
        [field.name]: encoded.flat()
      })
  )
}

/** Returns true for Base64 as etcd accepts it: padding is required, and line breaks are allowed. */
const isBase64 = (text: string): boolean => {
  const joined = text.replaceAll(/[\r\n]/g, "")
  return joined.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(joined)
}

/**
 * Throws if the value of a bytes field is not valid Base64. The library's `fromJson` is more
 * lenient. If a client forgot to encode its keys, `fromJson` would decode them anyway, and the
 * wrong bytes would be stored.
 */
const checkBytes = (field: DescField, value: JsonValue): JsonValue => {
  if (field.scalar !== ScalarType.BYTES || typeof value !== "string" || isBase64(value)) return value
  throw new Error(`${field.name} is not in Base64, as JSON requests need it: send "Zm9v" for the text foo`)
}

/**
 * Replaces the alarm type `NO_ALARM` with `NONE`. Earlier versions of Titan use the first name, and
 * clients may still send it.
 */
const withCurrentName = (field: DescField, value: JsonValue): JsonValue =>
  value === "NO_ALARM" && field.enum?.name === "AlarmType" ? "NONE" : value

/**
 * Removes the properties of `json` that the message doesn't declare, because etcd ignores them. The
 * library's `fromJson` has an option for this, but that option would also accept unknown values of
 * an enum.
 */
const withoutUnknown = ({ fields }: DescMessage, json: JsonValue): JsonValue => {
  if (typeof json !== "object" || json === null || Array.isArray(json)) return json
  const known = fields.flatMap((field) => {
    // A request may have a field under both names. As in etcd, the camel case name wins.
    const value = json[field.jsonName] ?? json[field.name]
    if (value === undefined) return []
    const inner = field.message
    if (inner === undefined) return [[field.name, withCurrentName(field, checkBytes(field, value))]]
    const read = Array.isArray(value) ? value.map((one) => withoutUnknown(inner, one)) : withoutUnknown(inner, value)
    return [[field.name, read]]
  })
  return Object.fromEntries(known)
}

/** Throws if the JSON is not such a message. */
export const decodeJson = <T>(of: Message<T>, json: JsonValue): T => {
  const described = descriptor(of)
  return fromJson(described, withoutUnknown(described, json)) as T
}
