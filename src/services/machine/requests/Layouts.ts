/**
 * The layouts with which a server reads a request and writes its reply. A *layout* describes how a
 * schema encodes its values, so that a client and a server can compare their schemas.
 */
import * as Schema from "effect/Schema"
import { jsonBytes } from "../encoding/JsonBytes.ts"
import { describe, SchemaLayout } from "../encoding/SchemaLayout.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import type { AnySchema, ServedSchemas, VersionSchema, VersionSchemas } from "../interface/VersionSchemas.ts"

export type * from "../interface/VersionSchemas.ts"

/** Returns the schemas of a machine with a single version. */
export const only = (versionSchema: VersionSchema): ServedSchemas => ({
  all: [versionSchema],
  convert: (command) => command,
  running: () => versionSchema.version
})

/** Returns the program's version that is closest to `version`. */
export const nearest = ({ all }: VersionSchemas, version: number): VersionSchema =>
  all[Math.min(version - all[0].version, all.length - 1)] ?? all[0]

/**
 * The kinds of requests that have their own layouts. A watch, which subscribes to a query's answer,
 * counts as a query.
 */
export type Kind = "command" | "query" | "events"

export const replyNames = { command: "result", query: "answer", events: "event" } as const

export const requestSchema = ({ schemas }: VersionSchema, kind: Kind): AnySchema =>
  kind === "events" ? Schema.Void : schemas[kind]

export const replySchema = ({ schemas }: VersionSchema, kind: Kind): AnySchema =>
  schemas[replyNames[kind]] ?? Schema.Void

const Layouts = Schema.Struct({ version: Schema.Int, request: SchemaLayout, reply: SchemaLayout })

export type Layouts = typeof Layouts.Type

export const json: Codec<Layouts> = jsonBytes(Layouts)

/**
 * Returns the layouts for a kind of request while the version `running` is in force. For the
 * commands of an older client, pass that client's version as `reader`. The layout of requests is
 * then taken from that version.
 */
export const of = (kind: Kind, running: VersionSchema, reader: VersionSchema = running): Layouts => ({
  version: running.version,
  request: describe(requestSchema(reader, kind)),
  reply: describe(replySchema(running, kind))
})

export const fingerprint = (encoded: Uint8Array): Uint8Array =>
  new Uint8Array(process.getBuiltinModule("node:crypto").createHash("sha256").update(encoded).digest().subarray(0, 8))
