/**
 * Lets servers tell each other the layouts of their commands. A layout travels in a name among the
 * server's machines, so it arrives with the connection, and earlier versions of Titan ignore it.
 *
 * ```
 * name = "titan/commands/" · machine · "/" · version · "/" · deflated JSON in base64, or its hash
 * ```
 */
import * as Result from "effect/Result"
import { SchemaLayout } from "../encoding/SchemaLayout.ts"
import { jsonBytes } from "../encoding/SchemaNotes.ts"
import { hostedBy } from "../interface/HostedMachines.ts"
import type { Service } from "../interface/MachineService.ts"
import type { Hosted } from "../interface/NodeHooks.ts"

export type Announcement = Readonly<Record<string, number>>

/** The layout of one server. If its machine `isWrapped`, it may also convert other commands. */
export interface Announced {
  readonly layout: SchemaLayout
  readonly isWrapped: boolean
}

/** Keeps the greeting of a peer short. A hash stands for each further layout. */
const charactersMax = 256_000
const inflatedBytesMax = 4 << 20

const json = jsonBytes(SchemaLayout)

const prefixOf = (name: string, version: number): string => `titan/commands/${name}/${version}/`

const hashOf = (layout: SchemaLayout): string =>
  `#${process.getBuiltinModule("node:crypto").createHash("sha256").update(json.encode(layout)).digest("base64")}`

/** Returns this program's layout of the commands of a version, if it has one. */
export const layoutOf = ({ machine: { format, nodeHooks } }: Hosted, version: number): SchemaLayout | undefined =>
  (nodeHooks?.versions === undefined ? format : nodeHooks.versions.formatOf(version))?.command

export const isWrapped = ({ machine }: Hosted): boolean => machine.format?.checks?.seesClientBytes === false

/** A server announces this name if its program keeps the events of a version. */
export const eventsName = (name: string, version: number): string => `titan/events/${name}/${version}`

export const of = (machine: Service): Announcement => {
  const announcement: Record<string, number> = {}
  let left = charactersMax
  for (const one of hostedBy(machine).all) {
    for (const { schemas, version } of one.machine.nodeHooks?.versionSchemas?.all ?? []) {
      if (schemas.event !== undefined) announcement[eventsName(one.name, version)] = 1
    }
    const { newest = 1, oldest = 1 } = one.machine.nodeHooks?.versions ?? {}
    for (let version = newest; version >= oldest; version--) {
      const layout = layoutOf(one, version)
      if (layout === undefined) continue
      const packed = process.getBuiltinModule("node:zlib").deflateRawSync(json.encode(layout)).toString("base64")
      const text = packed.length <= left ? packed : hashOf(layout)
      left -= text.length
      announcement[prefixOf(one.name, version) + text] = Number(isWrapped(one))
    }
  }
  return announcement
}

/** Returns `undefined` if the server's layout is unknown. */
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
  const { inflateRawSync } = process.getBuiltinModule("node:zlib")
  const unpack = (): SchemaLayout =>
    json.decode(inflateRawSync(Buffer.from(text, "base64"), { maxOutputLength: inflatedBytesMax }))
  const layout = text === hashOf(own) ? own : Result.getOrUndefined(Result.try(unpack))
  return layout && { layout, isWrapped: announcement[key] === 1 }
}
