/**
 * Encodes configurations as JSON. This format is used in log entries, in the record of where the
 * log begins, in the head of a snapshot, and in messages.
 *
 * ```json
 * { "voters": ["n1"], "learners": ["n2"], "joining": ["n2"], "outgoing": ["n1"], "addresses": [["n1", "http://127.0.0.1:7101"]] }
 * ```
 *
 * Addresses are pairs instead of properties, because the id of a server may be a name such as
 * `__proto__`, which every object has. Empty fields are omitted, except for voters and learners,
 * which earlier versions of Titan always write.
 */
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import * as Configurations from "../../domain/Configuration.ts"

const Ids = Schema.Array(Schema.String)

export const ConfigurationData = Schema.Struct({
  voters: Ids,
  learners: Ids,
  joining: Schema.optionalKey(Ids),
  outgoing: Schema.optionalKey(Ids),
  addresses: Schema.optionalKey(Schema.Array(Schema.Tuple([Schema.String, Schema.String])))
})
export type ConfigurationData = typeof ConfigurationData.Type

export const toData = (
  { addresses, joining, learners, outgoing, voters }: Configurations.Configuration
): ConfigurationData => ({
  voters,
  learners,
  ...(joining.length === 0 ? {} : { joining }),
  ...(outgoing.length === 0 ? {} : { outgoing }),
  ...(addresses.size === 0 ? {} : { addresses: [...addresses] })
})

export const fromData = ({ addresses, ...lists }: ConfigurationData): Configurations.Configuration =>
  Configurations.make({ ...lists, addresses: new Map(addresses) })

/**
 * Returns why this is not a valid configuration of a cluster, or `undefined` if it is one. The
 * result is cut to 256 characters, because it may quote long text from `data`.
 */
export const problem = (data: ConfigurationData): string | undefined => {
  const configuration = fromData(data)
  if ((data.addresses ?? []).length !== configuration.addresses.size) return "it has two addresses for one server"
  return Configurations.problem(configuration)?.slice(0, 256)
}

const Json = Schema.fromJsonString(ConfigurationData)
const encodeJson = Schema.encodeSync(Json)
const decodeJson = Schema.decodeUnknownSync(Json)

export const encode = (configuration: Configurations.Configuration): Buffer =>
  Buffer.from(encodeJson(toData(configuration)))

/**
 * Throws a `SchemaError` if the bytes can't be decoded. The caller must still check the result with
 * `problem`.
 */
export const decode = (bytes: Buffer): ConfigurationData => decodeJson(bytes.toString("utf8"))
