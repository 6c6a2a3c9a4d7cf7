/** Terms are the layouts with which a server reads a request and writes its reply. */
import * as Schema from "effect/Schema"
import { describe, SchemaLayout } from "../encoding/SchemaLayout.ts"
import { jsonBytes } from "../encoding/SchemaNotes.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import type { AnySchema, Dialect, Dialects, ServedDialects } from "../interface/VersionSchemas.ts"

export type * from "../interface/VersionSchemas.ts"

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
