/** The errors that keep a server from starting, or make it stop. Disk errors are not here. */
import * as Schema from "effect/Schema"
import * as ErrorIdentity from "../services/errors/ErrorIdentity.ts"
import { SettingsError } from "../services/errors/RaftErrors.ts"

/**
 * The server cannot start, or has stopped. `message` says why, and what to do.
 *
 * **Details**
 *
 * - `Listen`: the address cannot be used, for example because another program listens on the port.
 * - `Directory`: the data directory belongs to another cluster, or has lost its data.
 * - `Join`: the cluster does not accept this server.
 * - `OtherCluster`: this server is new, but one of its peers already belongs to a cluster with
 *   another id. At its next start, the server waits to be added to that cluster.
 *
 * @category errors
 * @since 0.2.0
 */
export class ServerError extends Schema.TaggedError<ServerError>()("ServerError", {
  reason: Schema.Literals(["Listen", "Directory", "Join", "OtherCluster"]),
  message: Schema.String,
  /** The name of the error with which the cluster refused this server. */
  refusal: Schema.optionalKey(Schema.String)
}) {}

ErrorIdentity.share({ ServerError })

/** An error for invalid options. The server has done nothing. */
export const invalid = (message: string): SettingsError => new SettingsError({ message })
