/** One replay of `replay.ts`. Its argument is a `Task` as JSON, and it prints its `Figures`. */
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import { deepStrictEqual } from "node:assert/strict"
import { MachineHistory, Table } from "titan-raft"
import { BankLive, nextVersion } from "./bankMachine.ts"

export interface Task {
  readonly archive: string
  /** The number of commands that the cluster acknowledged, and the sum of its balances. */
  readonly commands: number
  readonly cents: number
  readonly upgrade: boolean
}

export interface Figures {
  readonly perSecond: number
  readonly tenth: NodeJS.MemoryUsage
  readonly end: NodeJS.MemoryUsage
}

const { archive, cents, commands, upgrade }: Task = JSON.parse(process.argv[2] ?? "{}")

const usages: Array<NodeJS.MemoryUsage> = []
const found = { commands: 0, cents: 0, changed: 0 }
let pausedMs = 0

/** Runs within the stream, because the replay frees its memory when it ends. */
const measure = (): void => {
  const beganMs = performance.now()
  // The second collection waits until the first has freed its buffers.
  gc?.()
  gc?.()
  usages.push(process.memoryUsage())
  pausedMs += performance.now() - beganMs
}

const beganMs = performance.now()
const steps = upgrade
  ? MachineHistory.replay(nextVersion(), { archive, upgrade })
  : MachineHistory.replay(BankLive, { archive })
await steps.pipe(
  Stream.runForEach((step) =>
    Effect.sync(() => {
      found.commands++
      if ("isChanged" in step && step.isChanged) found.changed++
      if (found.commands === Math.floor(commands / 10) || found.commands === commands) measure()
      if (found.commands === commands) found.cents = Table.reduce(step.state, 0, (sum, one) => sum + one.balance)
    })
  ),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.runPromise
)
const perSecond = 1000 * commands / (performance.now() - beganMs - pausedMs)
deepStrictEqual(found, { commands, cents, changed: 0 })
process.stdout.write(JSON.stringify({ perSecond, tenth: usages[0], end: usages[1] }))
