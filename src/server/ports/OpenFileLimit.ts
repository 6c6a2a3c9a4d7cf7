/** Keeps the number of client connections within the system's limit of open files. */
import * as Effect from "effect/Effect"
import * as ConnectionLimits from "../../layers/http/ConnectionLimits.ts"
import { SettingNames } from "../settings/SettingNames.ts"

/** Limits for the load that a server accepts from its clients. */
export interface Limits {
  readonly connectionsMax: number
  readonly waitingRequestsMax: number
  readonly waitingBytesMax: number
}

/**
 * Returns how many files and connections this process may have open, or `undefined` if the system
 * doesn't tell. Call it before there are connections, because it uses `process.report`, which looks
 * up the host name of every connection's remote end.
 */
export const openFilesMax = (): number | undefined => {
  const report: { readonly userLimits?: { readonly open_files?: { readonly soft?: unknown } } } = process.report
    .getReport()
  const soft = report.userLimits?.open_files?.soft
  return typeof soft === "number" ? soft : undefined
}

/**
 * Lowers the limit of client connections so that this process can still open its own files. The
 * server would stop if it couldn't open a file of its Raft log.
 */
export const withinFileLimit = Effect.fnUntraced(function*(given: Limits, node: string, filesMax = openFilesMax()) {
  const connectionsMax = ConnectionLimits.limitClients(given.connectionsMax, filesMax ?? Infinity)
  if (connectionsMax < given.connectionsMax) {
    const text = `the limit of open files allows fewer client connections than ${
      (yield* SettingNames)("connectionsMax")
    }: raise it (ulimit -n, or LimitNOFILE of systemd)`
    yield* Effect.annotateLogs(Effect.logWarning(text), { node, openFilesMax: filesMax, connectionsMax })
  }
  return { ...given, connectionsMax }
})
