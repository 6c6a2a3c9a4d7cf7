/**
 * `titan snapshot`: groups the subcommands for backups and archives. Also defines
 * `titan snapshot take`, which makes each server take a snapshot.
 */
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import { type EndpointSnapshot, RaftClient } from "../../services/RaftClient.ts"
import * as Client from "../Client.ts"
import { CommandFailed, failed } from "../ExitCodes.ts"
import * as Table from "../text/Table.ts"
import * as Restore from "./Restore.ts"
import * as SnapshotSave from "./SnapshotSave.ts"
import * as SnapshotStatus from "./SnapshotStatus.ts"
import * as SnapshotUpload from "./SnapshotUpload.ts"

const heading = ["ENDPOINT", "INDEX", "TERM", "BYTES", "TOOK"]

const row = (endpoint: EndpointSnapshot): Table.Row => {
  switch (endpoint._tag) {
    case "Taken": {
      const { sizeBytes, snapshotIndex, snapshotTerm, tookMs } = endpoint.snapshot
      return { cells: [endpoint.url, `${snapshotIndex}`, `${snapshotTerm}`, `${sizeBytes}`, `${tookMs} ms`] }
    }
    case "Failed":
      return { cells: [endpoint.url, "-"], text: `failed: ${endpoint.reason}` }
    case "Down":
      return { cells: [endpoint.url, "-"], text: `unreachable: ${endpoint.reason}` }
  }
}

const toJson = (endpoint: EndpointSnapshot) => {
  const { _tag, url } = endpoint
  const what = endpoint._tag === "Taken" ? { snapshot: endpoint.snapshot } : { reason: endpoint.reason }
  return { url, reachable: _tag !== "Down", taken: _tag === "Taken", ...what }
}

/**
 * Returns an error unless every server reported its snapshot. A server that didn't answer in time
 * may still have taken one.
 */
const problem = (endpoints: ReadonlyArray<EndpointSnapshot>): CommandFailed | undefined => {
  const reasons = endpoints.flatMap((endpoint) => endpoint._tag === "Down" ? [endpoint] : [])
  if (reasons.length === endpoints.length) return Client.noneAnswered(reasons)
  const missing = endpoints.filter(({ _tag }) => _tag !== "Taken").map(({ url }) => url)
  return missing.length === 0
    ? undefined
    : new CommandFailed({ exitCode: failed, message: `no snapshot was confirmed by ${missing.join(", ")}` })
}

const take = Command.make("take", Client.flags, (flags) =>
  Effect.gen(function*() {
    const endpoints = yield* Client.withClient(flags, Effect.flatMap(RaftClient, (client) => client.takeSnapshots))
    yield* Client.print(flags, endpoints.map(toJson), Table.formatRows(heading, endpoints.map(row)))
    const found = problem(endpoints)
    if (found !== undefined) return yield* found
  })).pipe(
    Command.withDescription(
      "Make each server take a snapshot, and print a row for each once it is on disk. --timeout-ms limits " +
        "the wait. Exit code 1: some snapshots were not confirmed; 4: no server is reachable"
    )
  )

export const command = Command.make("snapshot").pipe(
  Command.withDescription(
    "Save, inspect and restore backups; take snapshots, which servers also do by themselves as their logs grow"
  ),
  Command.withSubcommands([SnapshotSave.command, SnapshotStatus.command, Restore.command, take, SnapshotUpload.command])
)
