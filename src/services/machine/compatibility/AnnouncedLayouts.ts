/**
 * Lets servers tell each other the *layouts* of their commands, which describe the binary form of a
 * schema (`SchemaLayout.ts`), and the schemas' checks, such as a maximum length. A connecting
 * server already sends a list of the names of its machines. The layouts travel as further names in
 * that list, which earlier versions of Titan ignore.
 *
 * ```
 * name = "titan/commands/" · machine · "/" · version · "/" · deflated JSON in base64, or its hash
 *      | "titan/checks/" · machine · "/" · version · "/" · deflated JSON in base64
 * ```
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as Version from "effect/Version"
import * as CheckPlaces from "../encoding/CheckPlaces.ts"
import * as FixedWidths from "../encoding/FixedWidths.ts"
import { jsonBytes } from "../encoding/JsonBytes.ts"
import type { KeyRecord } from "../encoding/KeyEntries.ts"
import { describe, SchemaLayout } from "../encoding/SchemaLayout.ts"
import { hostedBy } from "../interface/HostedMachines.ts"
import type { Service } from "../interface/MachineService.ts"
import type { Hosted } from "../interface/NodeHooks.ts"
import { announcedName } from "../interface/UpgradeTargets.ts"
import type { VersionSchema } from "../interface/VersionSchemas.ts"

export type Announcement = Readonly<Record<string, number>>

/**
 * The layout that one server has announced. `isWrapped` is true if its program has replaced
 * `apply`, and so may convert commands that don't fit this layout.
 */
export interface Announced {
  readonly layout: SchemaLayout
  readonly isWrapped: boolean
}

/** Limits the size of an announcement. Layouts that don't fit are replaced by their hashes. */
const charactersMax = 256_000
const inflatedBytesMax = 4 << 20

const json = jsonBytes(SchemaLayout)

const Places = Schema.Record(Schema.String, Schema.Array(Schema.String))

const Checks = Schema.Struct({
  /** The version of Effect, which names and defines the checks. */
  effect: Schema.String,
  places: Places,
  /** The fixed widths in results and events. Titan 0.7.0 doesn't announce them. */
  widths: Schema.optionalKey(Places),
  /** The layout of results. Titan 0.7.0 doesn't announce it. */
  result: Schema.optionalKey(SchemaLayout)
})

const checksJson = jsonBytes(Checks)

const pack = (bytes: Uint8Array): string =>
  process.getBuiltinModule("node:zlib").deflateRawSync(bytes).toString("base64")

const unpack = (text: string): Uint8Array =>
  process.getBuiltinModule("node:zlib").inflateRawSync(Buffer.from(text, "base64"), {
    maxOutputLength: inflatedBytesMax
  })

const checksPrefixOf = (name: string, version: number): string => `titan/checks/${name}/${version}/`

const prefixOf = (name: string, version: number): string => `titan/commands/${name}/${version}/`

const hashOf = (layout: SchemaLayout): string =>
  `#${process.getBuiltinModule("node:crypto").createHash("sha256").update(json.encode(layout)).digest("base64")}`

/** Returns this program's command layout for a version of a machine, if the program has one. */
export const layoutOf = ({ machine: { format, nodeHooks } }: Hosted, version: number): SchemaLayout | undefined =>
  (nodeHooks?.versions === undefined ? format : nodeHooks.versions.formatOf(version))?.command

/**
 * Lists the schema checks of a machine's version, field by field. The list includes the checks of
 * results and events, because a command fails if a check refuses its result or one of its events,
 * and servers must agree on which commands fail.
 */
export const placesIn = (
  { command, event, result }: Record<"command" | "result", Schema.Constraint> & {
    readonly event?: Schema.Constraint | undefined
  }
): CheckPlaces.CheckPlaces =>
  CheckPlaces.of({ command: command.ast, result: result.ast, ...(event && { event: event.ast }) })

const schemasOf = ({ machine }: Hosted, version: number): VersionSchema["schemas"] | undefined =>
  machine.nodeHooks?.versionSchemas?.all.find((one) => one.version === version)?.schemas

export const placesOf = (hosted: Hosted, version: number): CheckPlaces.CheckPlaces | undefined => {
  const schemas = schemasOf(hosted, version)
  return schemas && placesIn(schemas)
}

/** Lists the fixed widths in results and events. The layout has those of commands. */
export const widthsOf = (hosted: Hosted, version: number): CheckPlaces.CheckPlaces => {
  const { event = Schema.Never, result = Schema.Never } = schemasOf(hosted, version) ?? {}
  const roots = { result: SchemaAST.toEncoded(result.ast), event: SchemaAST.toEncoded(event.ast) }
  const places = CheckPlaces.of(roots, (ast) => [FixedWidths.of(ast) ?? []].flat())
  return Object.fromEntries(Object.entries(places).filter(([, widths]) => widths.length > 0))
}

export const resultOf = (hosted: Hosted, version: number): SchemaLayout =>
  describe(schemasOf(hosted, version)?.result ?? Schema.Never)

export const isWrapped = ({ machine }: Hosted): boolean => machine.format?.checks?.seesClientBytes === false

/**
 * Returns the name that a server announces if this version of the machine has an `event` schema in
 * its program.
 */
export const eventsName = (name: string, version: number): string => `titan/events/${name}/${version}`

/**
 * Returns the name with which a server announces how its program computes idempotency keys. It
 * contains a hash of the `KeyRecord`, so programs that compute them alike announce the same name.
 */
export const keysName = (name: string, { marks, version }: KeyRecord): string => {
  const hash = process.getBuiltinModule("node:crypto").hash("sha256", JSON.stringify(marks), "base64url")
  return `titan/keys/${name}/${version}/${hash.slice(0, 16)}`
}

const namesOfChecks = (hosted: Hosted): ReadonlyArray<string> =>
  (hosted.machine.nodeHooks?.versionSchemas?.all ?? []).map(({ version }) => {
    const places = placesOf(hosted, version) ?? {}
    const widths = widthsOf(hosted, version)
    const checks = { effect: Version.getCurrentVersion(), places, widths, result: resultOf(hosted, version) }
    return checksPrefixOf(hosted.name, version) + pack(checksJson.encode(checks))
  })

export const of = (machine: Service): Announcement => {
  const announcement: Record<string, number> = {}
  let left = charactersMax
  for (const one of hostedBy(machine).all) {
    for (const { schemas, version } of one.machine.nodeHooks?.versionSchemas?.all ?? []) {
      if (schemas.event !== undefined) announcement[eventsName(one.name, version)] = 1
      const record = one.machine.nodeHooks?.delivery?.keyRecordOf(version)
      if (record !== undefined) announcement[keysName(one.name, record)] = 1
      const handlers = one.machine.nodeHooks?.handlers?.own(one.name, version)
      if (handlers !== undefined) announcement[handlers.announced] = 1
    }
    const { newest = 1, oldest = 1 } = one.machine.nodeHooks?.versions ?? {}
    for (let version = newest; version >= oldest; version--) {
      const layout = layoutOf(one, version)
      if (layout === undefined) continue
      const packed = pack(json.encode(layout))
      const text = packed.length <= left ? packed : hashOf(layout)
      left -= text.length
      announcement[prefixOf(one.name, version) + text] = Number(isWrapped(one))
    }
  }
  // The layouts come first, because the leader needs them to admit any new field or command. The
  // checks get only the room that is left.
  for (const name of hostedBy(machine).all.flatMap(namesOfChecks)) {
    if (name.length > left) continue
    left -= name.length
    announcement[name] = 1
  }
  return announcement
}

/**
 * Returns the schema checks that a server has announced for a version of a machine, or `undefined`
 * if it has announced none.
 */
export const findChecks = (
  announcement: Announcement,
  name: string,
  version: number
): typeof Checks.Type | undefined => {
  const prefix = checksPrefixOf(name, version)
  const text = Object.keys(announcement).find((one) => one.startsWith(prefix))?.slice(prefix.length)
  return text === undefined ? undefined : Result.getOrUndefined(Result.try(() => checksJson.decode(unpack(text))))
}

/** Returns true if a server has announced the layouts of only later versions of a machine. */
export const hasOnlyLater = (announcement: Announcement, name: string, version: number): boolean => {
  const has = (one: number): boolean => Object.keys(announcement).some((key) => key.startsWith(prefixOf(name, one)))
  const newest = announcement[announcedName(name)] ?? 1
  return newest > version && has(newest) && !has(version)
}

/**
 * Returns the command layout that a server has announced for a version of a machine, or `undefined`
 * if that layout is unknown.
 */
export const find = (
  announcement: Announcement,
  name: string,
  version: number,
  own: SchemaLayout
): Announced | undefined => {
  const prefix = prefixOf(name, version)
  const key = Object.keys(announcement).find((one) => one.startsWith(prefix))
  if (key === undefined) return undefined
  const text = key.slice(prefix.length)
  const layout = text === hashOf(own) ? own : Result.getOrUndefined(Result.try(() => json.decode(unpack(text))))
  return layout && { layout, isWrapped: announcement[key] === 1 }
}
