/**
 * Keeps a server from starting again on a stale copy of a data directory, once the cluster has
 * refused that copy. The copy is stale because it lacks the votes and entries that the original
 * server has stored since the copy was made.
 *
 * This module writes the file `refused` into the copy. Without the file, a supervisor would keep
 * restarting the server on the copy. As soon as the original was down for a moment, the other
 * servers would accept the copy as a server that has moved to a new address.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { existsSync } from "node:fs"
import { join } from "node:path"
import type { NodeId } from "../../domain/NodeId.ts"
import type { DiskRefused } from "../../layers/peer/connections/PeerInbox.ts"
import * as WholeFile from "../../layers/storage/wal/WholeFile.ts"
import { ServerError } from "../ServerError.ts"

/**
 * The file that keeps a copy from starting. Only its presence counts; its text is for the operator.
 */
const fileName = "refused"

/**
 * Writes the file `refused` if the cluster has refused the directory as a stale copy. A failure to
 * write is only logged, because the server stops anyway.
 */
export const mark = (directory: string, { isCopy, message }: DiskRefused): Effect.Effect<void> =>
  isCopy === true
    ? Effect.catch(
      WholeFile.write(directory, fileName, Buffer.from(`${message}\n`)),
      (error) => Effect.logError(error.message)
    )
    : Effect.void

/** Fails if the directory contains the file `refused`. */
export const check = (directory: string, id: NodeId): Effect.Effect<void, ServerError> =>
  Effect.suspend(() => {
    const path = join(directory, fileName)
    if (!existsSync(path)) return Effect.void
    const message =
      `${directory} was refused as a copy, because two processes ran as ${id} or because it has forgotten entries; ${path} has the details. ` +
      `It lacks what ${id} has stored since, so it must not run. If another process runs as ${id}, keep that one, and delete this directory. ` +
      `Otherwise start a server with a new id and --join, and run titan member replace ${id} NEW=URL`
    return Effect.fail(new ServerError({ reason: "Directory", message }))
  })
