/**
 * `titan doctor`: measures this machine and the servers for a few seconds, and recommends changes.
 * It changes nothing itself.
 */
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { defaults } from "../../domain/Settings.ts"
import { answeredStatuses, type Found } from "../../server/health/ClusterHealth.ts"
import { openFilesMax } from "../../server/ports/OpenFileLimit.ts"
import { nextSnapshotBytes } from "../../services/status/MachineStatus.ts"
import { type ServerStatus, version } from "../../services/status/ServerStatus.ts"
import * as Client from "../Client.ts"
import * as Survey from "../cluster/Survey.ts"
import { CommandFailed, failed } from "../ExitCodes.ts"
import * as ServerFlags from "../server/SettingFlags.ts"
import * as Table from "../text/Table.ts"
import * as MachineProbes from "./MachineProbes.ts"
import * as ServerProbes from "./ServerProbes.ts"
import * as Verdict from "./Verdict.ts"

/**
 * The time limit for the disk test, which normally takes at most about a second. A disk that
 * exceeds it fails the check.
 */
const diskTimeoutMs = 5000

interface Conditions {
  readonly statuses: ReadonlyArray<ServerStatus>
  /** The shortest election timeout of the servers, or the default without servers. */
  readonly electionMs: number
}

const checkDisk = (directory: string, { electionMs, statuses }: Conditions) =>
  Effect.gen(function*() {
    const place = MachineProbes.existing(directory)
    const measured = yield* MachineProbes.fsync(place).pipe(
      Effect.timeoutOrElse({
        duration: diskTimeoutMs,
        orElse: () => Effect.fail({ message: `not finished after ${diskTimeoutMs} ms` })
      }),
      Effect.result
    )
    const written: Verdict.Finding = Result.isSuccess(measured)
      ? Verdict.fsync(measured.success, electionMs)
      : Verdict.fsyncFailed(place, measured.failure)
    const snapshotBytes = Math.max(
      0,
      ...statuses.map((one) => nextSnapshotBytes(one.snapshotBytes, one.machines, one.sharedBytes))
    )
    return [written, Verdict.space(place, yield* MachineProbes.freeBytes(place), snapshotBytes)]
  })

const machine = (directory: string, conditions: Conditions) =>
  Effect.gen(function*() {
    const [delayMs, disk] = yield* Effect.all([MachineProbes.loopDelayMs, checkDisk(directory, conditions)], {
      concurrency: 2
    })
    return [
      ...disk,
      Verdict.loops("processor", [{ of: "this machine", delayMs }], conditions.electionMs),
      Verdict.openFiles(openFilesMax())
    ]
  })

const all = { concurrency: "unbounded" } as const

/**
 * Returns the URL at which to measure a server, or nothing if the server didn't answer. Prefers the
 * member's own URL, because an endpoint may be a load balancer that picks any member.
 */
const placeOf = ({ answer, url }: Found): ReadonlyArray<ServerProbes.Place> => {
  if (!("status" in answer) || url === undefined) return []
  const { id, members } = answer.status
  const own = members.length > 1 ? members.find((member) => member.id === id)?.url : undefined
  return [{ id, url: own ?? url }]
}

const cluster = (flags: Client.Flags, survey: Survey.Survey, { electionMs, statuses }: Conditions) =>
  Effect.gen(function*() {
    const found = [Verdict.servers(survey, flags.endpoints.length > 0)]
    if (statuses.length === 0) return found
    const places = survey.servers.flatMap(placeOf)
    const offsets = yield* Effect.forEach(places, (place) => ServerProbes.clockOffset(flags, place), all)
    // Read metrics only from the servers that this machine reaches directly. Unlike a status
    // request, a request for `/metrics` can't be forwarded through another server.
    const near = places.filter(({ url }) => Client.isInside(flags, survey.endpoints) || flags.endpoints.includes(url))
    const delays = yield* Effect.forEach(near, (place) => ServerProbes.loopDelayMs(flags, place), all)
    const late = near.flatMap(({ id }, i): ReadonlyArray<Verdict.Delay> => {
      const delayMs = delays[i]
      return delayMs === undefined ? [] : [{ of: id, delayMs }]
    })
    return [
      ...found,
      ...Verdict.cluster(survey, version, Verdict.clocks(offsets.flatMap((offset) => offset ?? []))),
      ...(late.length === 0 ? [] : [Verdict.loops("event loops", late, electionMs)])
    ]
  })

const text = (findings: ReadonlyArray<Verdict.Finding>): string =>
  Table.format([
    ["VERDICT", "CHECK", "FOUND"],
    ...findings.flatMap(({ advice, check, found, verdict }) => [
      [verdict, check, found],
      ...(advice === undefined ? [] : [["", "", `→ ${advice}`]])
    ])
  ])

export const command = Command.make("doctor", {
  directory: ServerFlags.given.directory.pipe(
    Flag.withDefault("./titan-data"),
    Flag.withDescription(
      "Data directory of a server, existing or planned, whose disk to measure; default ./titan-data (TITAN_DATA_DIR)"
    )
  ),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const survey = yield* Survey.take(flags)
    const statuses = answeredStatuses(survey)
    const shortest = statuses.flatMap(({ electionTimeoutMsMin }) => electionTimeoutMsMin ?? [])
    const conditions = {
      statuses,
      electionMs: shortest.length === 0 ? defaults.electionTimeoutMsMin : Math.min(...shortest)
    }
    // Measure this machine only after the servers. Querying them keeps this process busy, so doing
    // both at once would make the machine look slow.
    const findings = [...yield* cluster(flags, survey, conditions), ...yield* machine(flags.directory, conditions)]
    const wrong = findings.filter(({ verdict }) => verdict === "fail").map(({ check }) => check)
    yield* Client.print(flags, { ok: wrong.length === 0, findings }, text(findings))
    if (wrong.length > 0) {
      return yield* new CommandFailed({ exitCode: failed, message: `failed: ${wrong.join(", ")}`, tag: "Unhealthy" })
    }
  })).pipe(
    Command.withDescription(
      "Measure this machine (disk, processor, limits) and the servers (clocks, versions, round trips), and recommend changes. " +
        "Takes a few seconds. Exit code 1: a check failed; 0: no check failed, though there may be warnings"
    )
  )
