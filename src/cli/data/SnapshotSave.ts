/** `titan snapshot save FILE`: saves a backup of a running cluster. */
import * as Cause from "effect/Cause"
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Security } from "../../layers/client-protocol/RaftClientHttp.ts"
import * as NodeHttpClient from "../../layers/http/platform/NodeHttpClient.ts"
import { describe } from "../../layers/peer/connections/PeerConnection.ts"
import * as BackupFile from "../../layers/storage/backups/BackupFile.ts"
import * as BackupTarget from "../../layers/storage/backups/BackupTarget.ts"
import * as MistypedPaths from "../../layers/storage/MistypedPaths.ts"
import { snapshotPath } from "../../server/api/Api.ts"
import type { StorageError } from "../../services/Storage.ts"
import { byteSize } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"
import { askInTurn, FailedAttempt, readRefusal } from "./AnyServer.ts"

interface Flags extends Client.Flags {
  /** The longest wait for a temporary condition, such as an election. */
  readonly waitMs: number
  readonly file: string
  readonly consistency: "follower" | "stale"
}

const brokenOff = "the transfer broke off, so see that server's log, and try again"

/**
 * The time limits if `--timeout-ms` is not given. The timeout is long, because a server may need
 * that long to take a snapshot of a large state.
 */
const defaultLimits = { timeoutMs: 60_000, waitMs: 10_000 }

/**
 * Converts a storage error. If its path is `-`, replaces that `-` in the message with "standard
 * input" or "standard output".
 */
export const toFailed =
  (stream: "standard input" | "standard output") => ({ _tag, message, path }: StorageError): CommandFailed => {
    const text = path === "-" ? message.replaceAll(/(?<=^| )-(?=[ :])/g, stream) : message
    return new CommandFailed({ exitCode: failed, message: text, tag: _tag })
  }

const describeTarget = (file: string): string => BackupTarget.isStandardOutput(file) ? "standard output" : file

const noData = (timeoutMs: number) => new FailedAttempt({ reason: `no data for ${timeoutMs} ms`, isPassing: false })

const from = (url: string, { consistency, file, timeoutMs }: Flags, { tls, token }: Security) =>
  Effect.scoped(Effect.gen(function*() {
    const client = yield* NodeHttpClient.make(tls?.ca === undefined ? {} : { ca: tls.ca })
    const request = HttpClientRequest.get(`${new URL(url).origin}${snapshotPath}?consistency=${consistency}`)
    const response = yield* client.execute(
      token === undefined ? request : HttpClientRequest.bearerToken(request, token)
    ).pipe(Effect.timeoutOrElse({ duration: timeoutMs, orElse: () => Effect.fail(noData(timeoutMs)) }))
    if (response.status !== 200) return yield* readRefusal(response)
    const sizeBytes = Number(response.headers["content-length"])
    if (!Number.isSafeInteger(sizeBytes)) {
      return yield* new FailedAttempt({
        reason: "its answer has no length, so it is probably not a Titan server",
        isPassing: false
      })
    }
    const bytes = response.stream.pipe(
      Stream.mapError((error) =>
        new FailedAttempt({ reason: `${describe(Cause.fail(error))}; ${brokenOff}`, isPassing: false })
      ),
      Stream.timeoutOrElse({ duration: timeoutMs, orElse: () => Stream.fail(noData(timeoutMs)) })
    )
    const written = yield* Effect.catchIf(
      BackupFile.write(file, sizeBytes, bytes),
      (error): error is StorageError & { readonly reason: "Corrupt" } =>
        error._tag === "StorageError" && error.reason === "Corrupt",
      // The backup is damaged on that server's disk or was damaged in transit.
      ({ message: reason }) => Effect.fail(new FailedAttempt({ reason, isPassing: false }))
    )
    return { url, ...written }
  })).pipe(
    Effect.catchTag("StorageError", (error) => Effect.fail(toFailed("standard output")(error))),
    Effect.catchTag(
      "HttpClientError",
      (error) => Effect.fail(new FailedAttempt({ reason: describe(Cause.fail(error)), isPassing: false }))
    )
  )

/** The flags of a command that gets a backup from a running cluster. */
export const clusterFlags = {
  consistency: Flag.Literals("consistency", ["follower", "stale"]).pipe(
    Flag.withDefault("follower"),
    Flag.withDescription(
      "follower: include every write acknowledged before; stale: take what the server has, even if the cluster has lost its majority; default follower"
    )
  ),
  ...Client.flags,
  timeoutMs: Client.timeoutMs.pipe(
    Flag.optional,
    Flag.withDescription(
      "How long a server may send no data, and how long to wait for a leader, in milliseconds; default 60000 and 10000 (TITAN_TIMEOUT_MS)"
    )
  )
}

export interface ClusterFlags extends Omit<Flags, "file" | "timeoutMs" | "waitMs"> {
  readonly timeoutMs: Option.Option<number>
}

/**
 * Saves the backup of the first server that sends a complete one. `target` names the command's
 * output in the error.
 */
export const save = (given: ClusterFlags, file: string, target: string = describeTarget(file)) => {
  const limits = Option.map(given.timeoutMs, (ms) => ({ timeoutMs: ms, waitMs: ms }))
  const flags: Flags = { ...given, ...Option.getOrElse(limits, () => defaultLimits), file }
  return askInTurn(flags, (url, security) => from(url, flags, security), (reasons, isPassing) => {
    const other = isPassing && flags.consistency !== "stale"
      ? ". With --consistency stale, a server sends the state that it has, even without a majority"
      : ""
    return `no server sent a complete backup, and nothing was written to ${target}: ${reasons}${other}`
  })
}

export const command = Command.make("save", {
  file: Argument.String("FILE").pipe(
    Argument.withDescription(
      "File for the backup, readable only by its owner. An existing file is replaced only once the new backup is complete and on disk. A pipe, or - for standard output, receives data as it arrives: use it only if the exit code is 0"
    )
  ),
  ...clusterFlags
}, (flags) =>
  Effect.gen(function*() {
    if (flags.file === "") return yield* usageError("FILE: expected a name")
    const mistake = MistypedPaths.problemOf("FILE", flags.file)
    if (mistake !== undefined) return yield* usageError(mistake)
    const isOutput = BackupTarget.isStandardOutput(flags.file)
    if (isOutput && process.stdout.isTTY) {
      return yield* usageError(
        `FILE ${flags.file}: a backup cannot be printed on a terminal; name a file, or redirect the output`
      )
    }
    const { head, snapshot: { last, sizeBytes }, url } = yield* save(flags, flags.file)
    const json = {
      file: flags.file,
      clusterId: head.clusterId,
      index: last.index,
      term: last.term,
      sizeBytes,
      endpoint: url
    }
    const text = `saved cluster ${head.clusterId} at index ${last.index} of term ${last.term} ${
      isOutput ? "to" : "in"
    } ${describeTarget(flags.file)}: ${byteSize(sizeBytes)}, from ${url}`
    yield* isOutput ? Console.error(flags.json ? JSON.stringify(json) : text) : Client.print(flags, json, text)
  })).pipe(
    Command.withDescription(
      "Save a backup of a running cluster: all keys and sessions at one index of the log. Needs a token with the role admin, because the backup contains all data. Exit code 4: no server sent a backup"
    ),
    Command.withExamples([{
      command: "titan snapshot save titan-$(date +%F).snapshot --endpoint http://127.0.0.1:7102",
      description: "Save from this server, including every write acknowledged before"
    }])
  )
