/** Generates the definition of a machine, and edits it as its author would for a second release. */
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "../../src/services/Machine.ts"
import type { Draws } from "../../src/testing/Draws.ts"

export const actions = ["add", "remove", "rename"] as const
export const parts = [
  "procedure",
  "field",
  "nested field",
  "literal",
  "result field",
  "error",
  "event",
  "event field"
] as const

type Names = ReadonlyArray<string>
type Fields = Readonly<Record<string, unknown>>

/** The names in a definition, all distinct. A field is optional if its name ends with `?`. */
export type Shape = Readonly<Record<typeof parts[number], Names>>

export interface Edit {
  readonly action: typeof actions[number]
  readonly part: keyof Shape
  readonly isVersioned: boolean
}

export interface Command extends Fields {
  readonly _tag: string
  readonly id: number
  readonly fails: boolean
}

const isOptional = (name: string): boolean => name.endsWith("?")

const drawName = (draws: Draws, part: keyof Shape, suffix: number | string): string =>
  `${part.replace(" ", "_")}_${suffix}${part.endsWith("field") && draws.happens(0.6) ? "?" : ""}`

const drawShape = (draws: Draws): Shape =>
  Object.fromEntries(
    parts.map((part): [string, Names] => [
      part,
      Array.from({ length: draws.between(2, 3) }, (_, i) => drawName(draws, part, i))
    ])
  ) as Shape

const fill = (names: Names, value: number): Fields => Object.fromEntries(names.map((name) => [name, value]))

const schemasOf = (names: Names) =>
  Object.fromEntries(names.map((name) => [name, isOptional(name) ? Schema.optionalKey(Schema.Int) : Schema.Int]))

export const drawCommand = (draws: Draws, shape: Shape, id: number): Command => {
  const some = (names: Names): Fields => fill(names.filter((name) => !isOptional(name) || draws.happens(0.5)), id)
  return {
    _tag: draws.pick(shape.procedure),
    id,
    fails: draws.happens(0.2),
    kind: draws.pick(shape.literal),
    items: Array.from({ length: draws.below(3) }, () => some(shape["nested field"])),
    ...some(shape.field)
  }
}

/** Returns a value as JSON, whatever the order of its fields. */
export const textOf = (value: unknown): string =>
  JSON.stringify(
    value,
    (_, one) => one.constructor === Object ? Object.fromEntries(Object.entries(one).toSorted()) : one
  )

/** The state lists each command as its handler saw it, so that it shows every lost part. */
const Journal = Schema.Array(Schema.Struct({ id: Schema.Int, version: Schema.Int, text: Schema.String }))
export type Journal = typeof Journal.Type

export type Program = Machine.Implementation<unknown, Journal, Machine.Procedure, Machine.Procedure, Fields>

/** Chooses an error or event. An edit changes the choice only to or from the edited name. */
const choose = (tags: Names, id: number): string | undefined =>
  tags.find((tag) => tag.endsWith(id % 4 === 3 ? "new" : String(id % 4))) ?? tags[0]

const programOf = (shape: Shape, version: number, relation: object = {}): Program => {
  const id = Schema.Int
  const variants = (tags: Names, fields: Names) =>
    Schema.Union(tags.map((tag) => Schema.TaggedStruct(tag, { id, ...schemasOf(fields) })))
  const commands = shape.procedure.map((tag) =>
    Rpc.make(tag, {
      payload: {
        id,
        fails: Schema.Boolean,
        kind: Schema.Literals(shape.literal),
        items: Schema.Array(Schema.Struct(schemasOf(shape["nested field"]))),
        ...schemasOf(shape.field)
      },
      success: Schema.Struct({ id, ...schemasOf(shape["result field"]) }),
      error: variants(shape.error, [])
    })
  )
  const handlerOf = (_tag: string) => (journal: Journal, command: Command) => {
    const variant = (tags: Names): Fields => ({ _tag: choose(tags, command.id), id: command.id })
    return command.fails ? Result.fail(variant(shape.error)) : Result.succeed({
      state: [...journal, { id: command.id, version, text: textOf({ ...command, _tag }) }],
      result: fill(["id", ...shape["result field"]], command.id),
      events: [{ ...variant(shape.event), ...fill(shape["event field"], command.id) }]
    })
  }
  const queries = [Rpc.make("Journal", { success: Journal })]
  const event = variants(shape.event, shape["event field"])
  const handlers = Object.fromEntries(shape.procedure.map((tag) => [tag, handlerOf(tag)]))
  return Machine.make("edited", { commands, queries, event, version, ...relation })
    .implement({ state: Journal, initial: [] })({ ...handlers, Journal: Result.succeed } as never) as never
}

/** Returns the conversions of an author who has replaced the name `gone` by `fresh`. */
const conversionsTo = (shape: Shape, gone: string | undefined, fresh: string | undefined) => {
  const name = (names: Names, old: unknown): unknown => old === gone ? fresh ?? names[0] : old
  const fields = (names: Names, old: Fields): Fields =>
    Object.fromEntries(names.flatMap((field) => {
      const value = old[field === fresh ? gone ?? field : field]
      return value === undefined && isOptional(field) ? [] : [[field, value ?? 0]]
    }))
  return {
    command: (old: Fields): Fields => ({
      _tag: name(shape.procedure, old._tag),
      kind: name(shape.literal, old.kind),
      items: (old.items as ReadonlyArray<Fields>).map((item) => fields(shape["nested field"], item)),
      ...fields(["id", "fails", ...shape.field], old)
    }),
    event: (old: Fields): Fields => ({
      _tag: name(shape.event, old._tag),
      ...fields(["id", ...shape["event field"]], old)
    })
  }
}

export interface Release {
  readonly shape: Shape
  readonly program: Program
}

export interface Releases {
  readonly first: Release
  readonly second: Release
  /** The conversion of commands, unless the author has forgotten all conversions. */
  readonly convert: ((old: Fields) => Fields) | undefined
  /** True if the edit only adds something that no old value needs. */
  readonly isAddition: boolean
}

export const drawReleases = (draws: Draws, { action, isVersioned, part }: Edit): Releases => {
  const before = drawShape(draws)
  const gone = action === "add" ? undefined : draws.pick(before[part])
  const fresh = action === "remove" ? undefined : gone === undefined ? drawName(draws, part, "new") : `new_${gone}`
  const names = gone === undefined ? [...before[part], fresh] : before[part].map((one) => one === gone ? fresh : one)
  const shape: Shape = { ...before, [part]: names.filter((one) => one !== undefined) }
  const conversions = isVersioned && draws.happens(0.6) ? conversionsTo(shape, gone, fresh) : undefined
  const old = programOf(before, 1)
  const relation = { previous: old.definition, convert: conversions?.command }
  const program = isVersioned
    ? Machine.upgrade(old, programOf(shape, 2, relation), { event: conversions?.event })
    : programOf(shape, 1)
  return {
    first: { shape: before, program: old },
    second: { shape, program },
    convert: conversions?.command,
    isAddition: action === "add" && (!part.endsWith("field") || isOptional(fresh ?? ""))
  }
}
