/** The terms of an exchange: the layouts with which a server reads a request and writes its reply. */
import * as Schema from "effect/Schema"
import { describe, SchemaLayout } from "../encoding/SchemaLayout.ts"
import { jsonBytes } from "../encoding/SchemaNotes.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import type { Admission, Format } from "../interface/Extensions.ts"

export type AnySchema = Schema.Codec<unknown, unknown>

/** The schemas that one version of a machine shares with its clients. */
export interface Dialect {
  readonly version: number
  readonly schemas: Readonly<Record<"command" | "result" | "query" | "answer", AnySchema>> & {
    readonly event?: AnySchema | undefined
  }
  readonly codecs: { readonly command: Codec<unknown> }
  readonly declared?: () => Pick<Admission, "roleFor">
}

/** The versions that a program has. */
export interface Dialects {
  /** Oldest first, with consecutive numbers. */
  readonly all: readonly [Dialect, ...Array<Dialect>]
  /** Converts a command to a later version, or throws the reason why it can't. */
  readonly convert: (command: Uint8Array, from: number, to: number) => Uint8Array
}

export interface ServedDialects extends Dialects {
  readonly running: () => number
}

/** The members of a machine that decide how its requests are checked. */
export interface Addressee {
  readonly dialects?: ServedDialects
  readonly format?: Format | undefined
  readonly query: object
}

/** Returns the dialects of a machine with a single version. */
export const only = (dialect: Dialect): ServedDialects => ({
  all: [dialect],
  convert: (command) => command,
  running: () => dialect.version
})

/** Returns the program's version that is closest to `version`. */
export const nearest = ({ all }: Dialects, version: number): Dialect =>
  all[Math.min(version - all[0].version, all.length - 1)] ?? all[0]

/** A watch counts as a query. */
export type Kind = "command" | "query" | "events"

export const replyNames = { command: "result", query: "answer", events: "event" } as const

export const requestSchema = ({ schemas }: Dialect, kind: Kind): AnySchema =>
  kind === "events" ? Schema.Void : schemas[kind]

export const replySchema = ({ schemas }: Dialect, kind: Kind): AnySchema => schemas[replyNames[kind]] ?? Schema.Void

const Terms = Schema.Struct({ version: Schema.Int, request: SchemaLayout, reply: SchemaLayout })

export type Terms = typeof Terms.Type

export const json: Codec<Terms> = jsonBytes(Terms)

/** Returns the terms of `running`. It reads the commands of an older client as `reader` does. */
export const of = (kind: Kind, running: Dialect, reader: Dialect = running): Terms => ({
  version: running.version,
  request: describe(requestSchema(reader, kind)),
  reply: describe(replySchema(running, kind))
})

export const fingerprint = (encoded: Uint8Array): Uint8Array =>
  new Uint8Array(process.getBuiltinModule("node:crypto").createHash("sha256").update(encoded).digest().subarray(0, 8))
