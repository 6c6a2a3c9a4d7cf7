/**
 * Derives JSON fields and query parameters from the tables in `OperationOptions.ts`, which list the
 * options of the store's operations.
 */
import * as Record from "effect/Record"
import * as Schema from "effect/Schema"
import { keysAfter, toKeys } from "../../../layers/kv/client/KeyRange.ts"
import type { Operation } from "../../../layers/kv/full-path/Operations.ts"
import * as Options from "../../../layers/kv/model/OperationOptions.ts"
import * as Parameters from "../Parameters.ts"
import { leaseFrom, Positive } from "./Items.ts"
import * as KeyRanges from "./KeyRanges.ts"

const sort = Schema.Literals(Options.sortProperties).annotate({
  message: "must be key, value, version, createRevision or revision"
})

const inJson = { number: Positive, flag: Schema.Boolean, sort, lease: leaseFrom(1) }
const inQuery = { number: Parameters.Positive, flag: Parameters.Flag, sort }

type TableOf<Types> = Readonly<Record<string, Options.Option & { readonly type: keyof Types }>>

const optional = (schema: Schema.Top, text: string) => Schema.optionalKey(schema.annotate({ description: `${text}.` }))

export const fields = <T extends TableOf<typeof inJson>>(table: T) =>
  Record.map(table, ({ text, type }) => optional(inJson[type], text)) as {
    readonly [Name in keyof T]: Schema.optionalKey<(typeof inJson)[T[Name]["type"]]>
  }

export const parameters = <T extends TableOf<typeof inQuery>>(table: T) =>
  Record.mapEntries(table, ({ parameter, text, type }) => [parameter, optional(inQuery[type], text)]) as {
    readonly [Name in keyof T as T[Name]["parameter"]]: Schema.optionalKey<(typeof inQuery)[T[Name]["type"]]>
  }

const { after: _, descending: __, ...others } = Options.range

/**
 * The options of a range, except `after` and `descending`. Over HTTP, the fields of `paging`
 * replace those two.
 */
export const range = others

export const paging = {
  ...KeyRanges.afterFields,
  order: Schema.optionalKey(
    Schema.Literals(["ascending", "descending"]).annotate({
      message: "must be ascending or descending",
      description: "Default: ascending."
    })
  )
}

/** Returns the options of `table` that a JSON object has. */
export const fromJson = <Name extends string, Json extends Partial<Record<Name, unknown>>>(
  table: Readonly<Record<Name, Options.Option>>,
  json: Json
) => Record.filter(json as Record<string, unknown>, (_, name) => Object.hasOwn(table, name)) as Pick<Json, Name>

const parsers = { number: Number, flag: Parameters.isSet, sort: String }

/**
 * Parses the options of `table` from URL query parameters. The result has each option under its
 * name in JSON, not under its parameter's name.
 */
export const fromQuery = (table: TableOf<typeof inQuery>, query: object): object =>
  Object.fromEntries(
    Object.entries(table).flatMap(([name, { parameter, type }]) =>
      parameter in query ? [[name, parsers[type](Reflect.get(query, parameter))]] : []
    )
  )

/** Refuses `after`, which asks for the next page, unless the range is sorted by key. */
export const pageCheck = Schema.makeFilter(
  (given: KeyRanges.Given & { readonly sortBy?: string; readonly "sort-by"?: string }) =>
    KeyRanges.parseAfter(given) === undefined || (given.sortBy ?? given["sort-by"] ?? "key") === "key"
      ? undefined
      : { path: ["after"], issue: "only for ranges that are sorted by key" }
)

type Get = Extract<Operation, { readonly _tag: "Get" }>

export type Paged = KeyRanges.Given & { readonly order?: string }

/** Returns the operation that reads a range, by default all keys. */
export const toGet = (given: Paged, options: Pick<Get, keyof typeof range>): Get => {
  const after = KeyRanges.parseAfter(given)
  const keys = toKeys(KeyRanges.parseRange(given) ?? "")
  const descending = given.order === "descending"
  return {
    _tag: "Get",
    keys: after === undefined ? keys : keysAfter(keys, after, descending),
    ...(descending ? { descending } : {}),
    ...options
  }
}
