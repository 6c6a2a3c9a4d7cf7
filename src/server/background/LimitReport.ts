/**
 * Measures how close a server is to the limits that its Raft node can't see, such as the memory of
 * its process. Logs every limit that is nearly reached.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { statfs } from "node:fs/promises"
import type * as ConnectionLimits from "../../layers/http/ConnectionLimits.ts"
import type { RaftNode, Status } from "../../services/RaftNode.ts"
import { isReached, type Limit, usedShare, withParts } from "../../services/status/Limit.ts"
import { nextSnapshotBytes } from "../../services/status/MachineStatus.ts"
import * as Housekeeping from "../../services/time/Housekeeping.ts"
import { lagEntriesWarn, measureLag } from "../health/FollowerLag.ts"
import * as Limits from "../health/LimitAdvice.ts"
import { processUse } from "../metrics/ProcessUse.ts"
import { SettingNames } from "../settings/SettingNames.ts"

export interface Options {
  readonly directory: string
  readonly connections: Pick<ConnectionLimits.Connections, "counts" | "limits">
  /** The certificates of this server and when they expire, if it uses TLS. */
  readonly certificates: () => Status["certificates"]
}

const measureEveryMs = 5000

/**
 * Memory use is the minimum of this many measurements, which approximates the use after a garbage
 * collection.
 */
const memoryMeasurements = 12

/** The latest measurements of the heap or of the process's memory, and its limit. */
interface Memory {
  readonly used: ReadonlyArray<number>
  readonly max: number
}

const noMemory: Memory = { used: [], max: 0 }

const added = ({ used }: Memory, now: number, max: number): Memory => ({
  used: [...used, now].slice(-memoryMeasurements),
  max
})

const memoryLimit = (name: string, { max, used }: Memory): Limit => ({ name, used: Math.min(...used), max })

interface Disk {
  readonly usedBytes: number
  readonly bytes: number
}

/** Measures the space on the directory's disk. Returns `undefined` if the file system can't say. */
const measureDisk = (directory: string): Effect.Effect<Disk | undefined> =>
  Effect.promise(() =>
    statfs(directory).then(
      ({ bavail, blocks, bsize }) => ({ usedBytes: (blocks - bavail) * bsize, bytes: blocks * bsize }),
      () => undefined
    )
  )

class Measured {
  #heap = noMemory
  #memory = noMemory
  #files: Limit | undefined
  #disk: Disk | undefined

  readonly measure = (directory: string): Effect.Effect<void> =>
    Effect.map(Effect.all([processUse, measureDisk(directory)], { concurrency: 2 }), ([use, disk]) => {
      this.#heap = added(this.#heap, use.memory.heapUsed, use.heapBytesMax)
      this.#memory = added(this.#memory, use.memory.rss, use.memoryBytesMax)
      const { openFiles: used, openFilesMax: max } = use
      this.#files = used === undefined || max === undefined ? undefined : { name: "open-files", used, max }
      this.#disk = disk
    })

  limits(snapshotBytes: number): ReadonlyArray<Limit> {
    if (this.#heap.used.length === 0) return []
    const disk = this.#disk
    return [
      memoryLimit("heap-bytes", this.#heap),
      memoryLimit("memory-bytes", this.#memory),
      ...(this.#files === undefined ? [] : [this.#files]),
      ...(disk === undefined ? [] : [{
        name: "disk-bytes",
        used: Math.min(disk.bytes, disk.usedBytes + 2 * snapshotBytes),
        max: disk.bytes
      }])
    ]
  }
}

/** Returns a function that logs when usage nears a limit, reaches it, or has dropped again. */
export const makeReport = (node: string) => {
  const said = new Map<string, "near" | "reached">()
  return (limits: ReadonlyArray<Limit>): Effect.Effect<void> =>
    Effect.forEach(limits, (limit) => {
      const { name } = limit
      const before = said.get(name)
      const now = isReached(limit) && Limits.isNear(limit)
        ? "reached"
        : Limits.isNear(limit)
        ? "near"
        : undefined
      const { advice, warnFrom } = Limits.findKind(limit)
      // Avoid repeated messages while usage hovers around a threshold. A drop from "reached" to
      // "near" is not logged, and recovery is logged only at 90 % of the warning threshold or less.
      if (now === before || (now === "near" && before === "reached")) return Effect.void
      if (now === undefined && usedShare(limit) > 0.9 * warnFrom) return Effect.void
      if (now === undefined) said.delete(name)
      else said.set(name, now)
      const line = now === undefined
        ? Effect.logInfo(`${Limits.describe(limit)} and has room again`)
        : Effect.flatMap(
          SettingNames,
          (name) => Effect.logWarning(`${Limits.describe(limit)}: ${withParts(advice(name), limit.parts)}`)
        )
      return Effect.annotateLogs(line, { node, limit: name, used: limit.used, max: limit.max })
    }, { discard: true })
}

/**
 * The number of measurements in a row for which a member must lag before a warning. A member that
 * has just joined or started needs this long to catch up.
 */
const lagMeasurements = 12

/**
 * Returns a function that logs members that stay far behind the leader. It doesn't repeat the
 * message until they have caught up.
 */
export const makeLagReport = () => {
  const lasting = new Map<string, number>()
  return (status: Status): Effect.Effect<void> => {
    const lags = new Map(status.followers.map((follower) => [follower.id, measureLag(follower, status) ?? 0]))
    for (const id of lasting.keys()) if ((lags.get(id) ?? 0) < lagEntriesWarn) lasting.delete(id)
    return Effect.forEach(lags, ([peer, entries]) => {
      if (entries < lagEntriesWarn) return Effect.void
      const times = (lasting.get(peer) ?? 0) + 1
      lasting.set(peer, times)
      if (times !== lagMeasurements) return Effect.void
      const text = "a member stays far behind the leader: its disk or its network may be too slow"
      return Effect.annotateLogs(Effect.logWarning(text), { node: status.id, peer, entries })
    }, { discard: true })
  }
}

/**
 * Wraps the node so that its status includes the limits of the whole server. Also logs the limits
 * that are nearly reached, until the scope closes.
 */
export const watched = Effect.fnUntraced(function*(
  node: RaftNode["Service"],
  { certificates, connections, directory }: Options
): Effect.fn.Return<RaftNode["Service"], never, Scope.Scope> {
  const measured = new Measured()
  const status = Effect.map(node.status, (status): Status => ({
    ...status,
    certificates: certificates(),
    limits: [
      ...status.limits ?? [],
      { name: "connections", used: connections.counts.client, max: connections.limits.clientsMax },
      ...measured.limits(nextSnapshotBytes(status.snapshot.sizeBytes, status.machines, status.sharedBytes))
    ]
  }))
  const report = makeReport((yield* node.status).id)
  const reportLag = makeLagReport()
  const measure = Effect.gen(function*() {
    yield* measured.measure(directory)
    const current = yield* status
    yield* report(current.limits ?? [])
    yield* reportLag(current)
  })
  yield* Effect.forkScoped(Effect.andThen(measure, Housekeeping.every(measureEveryMs, measure)))
  return { ...node, status }
})
