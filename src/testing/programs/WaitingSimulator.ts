/**
 * A simulator for code that may wait for a promise, or for real input or output. Nothing else runs
 * meanwhile, so the wait takes no simulated time, and its real length does not change the run.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as RealTime from "../../services/time/RealTime.ts"
import { CurrentWork } from "../cluster/NamedWork.ts"
import { type AnyFiber, type Background, RealWork, unseen } from "../cluster/real-work/RealWork.ts"
import { Simulator } from "../simulation/Simulator.ts"

/** The longest real time of one wait, in milliseconds. */
const waitMsMax = 4000

/**
 * The simulator yields to Node's event loop after this many real milliseconds, so that a test
 * runner can time out a long test.
 */
const sliceMs = 200

/**
 * The real I/O that has lasted too long, and that the simulator no longer waits for. All runs share
 * this map, so I/O that never ends delays only the first run.
 */
const background: Background = new Map()

const turn = (): Promise<void> => unseen(RealTime.turn)
const pause = (): Promise<void> => unseen(() => RealTime.sleep(1))

/** A fiber has waited too long for something outside of the simulation. */
export class EndlessWait extends Error {
  override readonly name = "EndlessWait"
}

export class WaitingSimulator extends Simulator {
  readonly #fibers = new WeakSet<AnyFiber>()
  /**
   * The fibers whose last operation has begun a promise or real I/O. Each is mapped to the
   * `async_hooks` type of what it waits for.
   */
  readonly #waiting = new Map<AnyFiber, string>()
  readonly #held: Array<() => void> = []
  readonly #work = new RealWork({
    background,
    onNamed: () => this.#beginWait("realWork"),
    onBegun: (type) => {
      // Don't treat a `process.nextTick` as a wait, which would stop all fibers. A Node stream
      // schedules one when it starts, and may need other fibers to run before it gets data.
      if (type === "TickObject") this.#hasTicks = true
      else this.#beginWait(type)
      return true
    }
  })
  #hasTicks = false

  /**
   * Effect calls this method between any two operations of a fiber. So a call means that `fiber` is
   * running, and no longer waits for a promise or for I/O.
   */
  override shouldYield(fiber: AnyFiber): boolean {
    this.#fibers.add(fiber)
    if (this.#waiting.size > 0) this.#waiting.delete(fiber)
    return super.shouldYield(fiber)
  }

  override scheduleTask(task: () => void): void {
    super.scheduleTask(() => this.#isWaiting() ? void this.#held.push(task) : task())
  }

  #beginWait(type: string): void {
    const fiber = Fiber.getCurrent()
    if (fiber !== undefined && this.#fibers.has(fiber)) this.#waiting.set(fiber, type)
  }

  #isWaiting(): boolean {
    for (const fiber of this.#waiting.keys()) if (fiber.pollUnsafe() !== undefined) this.#waiting.delete(fiber)
    return this.#waiting.size > 0
  }

  /**
   * Like `#isWaiting`, but ignores synchronous calls of `node:zlib`. They create an async resource
   * too, although nothing is left to wait for.
   */
  #isStillWaiting(): boolean {
    for (const [fiber, type] of this.#waiting) {
      if (type === "ZLIB" && !this.#work.holdsClock()) this.#waiting.delete(fiber)
    }
    return this.#isWaiting()
  }

  async #wait(): Promise<void> {
    let endMs = RealTime.nowMs() + waitMsMax
    for (await turn(); this.#isStillWaiting(); await pause()) {
      if (this.#work.hasNamed) endMs = RealTime.nowMs() + waitMsMax
      if (RealTime.nowMs() < endMs) continue
      const [type] = this.#waiting.values()
      this.#waiting.clear()
      throw new EndlessWait(
        `the service has waited ${waitMsMax} ms for ${type === "PROMISE" ? "a promise" : `input or output (${type})`}. `
          + "Simulated time stands still meanwhile, so a promise can't wait for the cluster or for another fiber. "
          + "Use an Effect there, or replace that part of the service with a fake. "
          + "Put work that is only slow into TestCluster.realWork"
      )
    }
  }

  /**
   * Like `run`, but also waits for promises and real I/O. An error that `run` would throw, or an
   * `EndlessWait`, is returned as a defect.
   */
  async runWaiting(program: Effect.Effect<void>, until = () => false): Promise<Exit.Exit<void> | undefined> {
    this.#work.enable()
    const fiber = Effect.runForkWith(Context.add(this.services(), CurrentWork, this.#work))(program, {
      scheduler: this
    })
    try {
      while (fiber.pollUnsafe() === undefined && !until()) {
        if (this.#isWaiting()) await this.#wait()
        else await (this.#work.holdsClock() ? pause() : turn())
        this.#hasTicks = false
        const endMs = RealTime.nowMs() + sliceMs
        const isDone = (): boolean => this.#isWaiting() || fiber.pollUnsafe() !== undefined || until()
        for (const task of this.#held.splice(0)) this.scheduleTask(task)
        this.run(Effect.never, {
          until: () => isDone() || this.#hasTicks || this.#work.holdsClock() || RealTime.nowMs() > endMs
        })
      }
      return fiber.pollUnsafe()
    } catch (error) {
      return Exit.die(error)
    } finally {
      this.#work.disable()
      fiber.interruptUnsafe()
    }
  }
}
