/** `titan status`: prints an overview of all servers, once or every second. */
import * as Command from "effect/cli/Command"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stdio from "effect/Stdio"
import { answeredStatus } from "../../server/health/ClusterHealth.ts"
import type { EndpointStatus } from "../../services/RaftClient.ts"
import { byteSize } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { usageError } from "../ExitCodes.ts"
import { stopGracefully } from "../Signals.ts"
import * as Duration from "../text/Duration.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Overview from "./StatusTable.ts"
import * as Survey from "./Survey.ts"
import * as SwitchWait from "./SwitchWait.ts"
import { versionLines } from "./VersionLines.ts"

interface Transfer {
  readonly index: number
  readonly offset: number
  readonly sizeBytes: number
}

const describe = (from: string, to: string, { index, offset, sizeBytes }: Transfer): string => {
  const percent = sizeBytes === 0 ? 100 : Math.floor(100 * offset / sizeBytes)
  return `${from} sends ${to} its snapshot of index ${index}: ${percent} % of ${byteSize(sizeBytes)}`
}

/**
 * Returns a line for each snapshot in transfer, from the status of its sender or, if that isn't
 * reachable, of its receiver.
 */
export const transfers = (endpoints: ReadonlyArray<EndpointStatus>): ReadonlyArray<string> => {
  const lines = new Map<string, string>()
  const servers = endpoints.flatMap((endpoint) => endpoint._tag === "Up" ? [endpoint.status] : [])
  for (const { id, receiving } of servers) {
    if (receiving !== null) lines.set(`${receiving.from} ${id}`, describe(receiving.from, id, receiving))
  }
  for (const { id, sending } of servers) {
    for (const transfer of sending) lines.set(`${id} ${transfer.to}`, describe(id, transfer.to, transfer))
  }
  return [...lines.values()]
}

const versions = ({ leader, servers }: Survey.Survey): ReadonlyArray<string> => {
  const known = servers.flatMap((server) => {
    const { machineVersions = [], upgradesHeldBy = [] } = answeredStatus(server) ?? {}
    return server.id === undefined ? [] : { id: server.id, machineVersions, upgradesHeldBy }
  })
  return versionLines(known, leader?.id)
}

const frameOf = (survey: Survey.Survey) => ({
  isAnswered: survey.endpoints.some((endpoint) => endpoint._tag === "Up"),
  reasons: survey.endpoints.flatMap((endpoint) => endpoint._tag === "Down" ? [endpoint] : []),
  json: Overview.json(survey),
  text: [Overview.text(survey), ...versions(survey), ...transfers(survey.endpoints)].join("\n")
})

const pauseMs = 1000

/**
 * The escape sequence that clears a terminal, so that each update replaces the previous one. If the
 * output is not a terminal, the updates are printed one after the other.
 */
const clear = "\u001b[H\u001b[2J"

const watch = (flags: Client.Flags) =>
  Effect.gen(function*() {
    yield* stopGracefully
    const isDrawn = !flags.json && (yield* (yield* Stdio.Stdio).stdoutIsTerminal)
    for (;;) {
      const { json, text } = frameOf(yield* Survey.take(flags))
      const time = new Date(yield* Clock.currentTimeMillis).toISOString().slice(0, 19).replace("T", " ")
      yield* Client.print(flags, json, `${isDrawn ? clear : ""}${time} UTC\n${text}\n`)
      yield* Effect.sleep(pauseMs)
    }
  })

export const command = Command.make("status", {
  watch: PlainFlag.boolean("watch", "Update every second until Ctrl-C"),
  waitForSwitch: PlainFlag.optionalText(
    "wait-for-switch",
    "First wait at most this long, such as 5min, until every state machine runs its newest version. Exit code 3: the switch was called off; 1: it is still pending"
  ),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const waitText = Option.getOrUndefined(flags.waitForSwitch)
    if (flags.watch && waitText !== undefined) return yield* usageError("give either --watch or --wait-for-switch")
    if (flags.watch) return yield* watch(flags)
    const { answers, error } = waitText === undefined
      ? { answers: yield* Survey.take(flags), error: undefined }
      : yield* SwitchWait.wait(Survey.take(flags), yield* Duration.parseMs("--wait-for-switch", waitText, 0))
    const { isAnswered, json, reasons, text } = frameOf(answers)
    yield* Client.print(flags, json, text)
    if (!isAnswered) return yield* Client.noneAnswered(reasons)
    if (error !== undefined) return yield* error
  })).pipe(
    Command.withDescription(
      "Print a row for each server of the cluster, including those that --endpoint does not name, how many may fail now, the backlog and last error of each consumer, any problems, and a line for " +
        "each snapshot in transfer. Exit code 4: no server is reachable"
    )
  )
