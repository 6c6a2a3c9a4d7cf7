/**
 * Makes the timers of state machines fire although a run lasts only seconds, by moving the wall
 * clocks of all nodes forward to the earliest timer. A run without timers is not affected.
 */
import * as Effect from "effect/Effect"
import { hostedBy } from "../../services/machine/interface/HostedMachines.ts"
import type { Violation } from "../rules/Violation.ts"
import { becomeWhole, type Running } from "./LivenessCheck.ts"

const jumpsDuringFaults = 8

/** Limits the jumps at the end of a run, because a timer may set itself again forever. */
const jumpsAtEndMax = 20

/** The longest jump: ten years. A timer that is further away is taken to mean "never". */
const jumpMsMax = 10 * 366 * 86_400_000

/**
 * The wait after a jump. The leader notices the new wall time at its next heartbeat, which in most
 * runs comes sooner than this.
 */
const firingMs = 100

export class TimeJumps {
  readonly #running: Running
  readonly #tell: (line: string) => void
  #lastMs = 0

  constructor(running: Running, tell: (line: string) => void) {
    this.#running = running
    this.#tell = tell
  }

  /** Returns the time until the next timer is due on the leader of the highest term, if any. */
  #leftMs(): number | undefined {
    const { figure3, machine, processes, running } = this.#running.cluster
    const leader = figure3.leaders.get(Math.max(...figure3.leaders.keys()))
    if (leader === undefined || !running().includes(leader)) return undefined
    const clocks = hostedBy(machine(leader)).all.flatMap((one) => one.machine.nodeHooks?.clocks ?? [])
    const dueMs = Math.min(...clocks.map((clock) => clock.dueMs()))
    const leftMs = Math.ceil(dueMs - (processes.get(leader)?.wallMs ?? 0))
    return leftMs <= jumpMsMax ? leftMs : undefined
  }

  #jump(ms: number): void {
    this.#tell(`the date moves ${ms} ms ahead, to the next timer`)
    for (const process of this.#running.cluster.processes.values()) process.setWallClock(ms)
  }

  /**
   * Called before each client request. Now and then it moves the wall clocks to the next timer, so
   * that timers fire between commands and during faults.
   */
  onRequest(): void {
    const { plan: { faultyMs }, simulator: { nowMs } } = this.#running
    if (nowMs < this.#lastMs + faultyMs / jumpsDuringFaults) return
    this.#lastMs = nowMs
    const leftMs = this.#leftMs()
    if (leftMs !== undefined && leftMs > faultyMs) this.#jump(leftMs)
  }

  /** Fires the timers that still wait after the faults. */
  *finish(): Effect.fn.Return<void, Violation> {
    for (let jumps = 0; jumps < jumpsAtEndMax; jumps++) {
      const leftMs = this.#leftMs()
      if (leftMs === undefined) return
      if (leftMs > 0) this.#jump(leftMs)
      yield* Effect.sleep(firingMs)
      yield* becomeWhole(this.#running)
    }
  }
}
