/**
 * Injects the faults of a plan.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Semaphore from "effect/Semaphore"
import type { Draws } from "../../../src/testing/simulation/Draws.ts"
import { describe, type Fault, type Planned } from "./plan.ts"
import type { Program } from "./Program.ts"
import type { Backup, Servers } from "./Servers.ts"
import type { Stage } from "./Stage.ts"

/** The sizes of the values that fill a store, down to the last byte. */
const fillBytes = [1 << 14, 1 << 10, 64, 1]

/** A fault begins without its cue after this time. */
const cueMsMax = 5000

interface Parts {
  readonly stage: Stage
  readonly draws: Draws
  /** A program without faults, for what operators do. */
  readonly operator: Program
  /** Starts the next program on a machine. */
  readonly succeed: (place: number) => Effect.Effect<void>
}

/** The end of a fault. */
interface Ending {
  readonly end: Effect.Effect<unknown>
}

const atOnce: Ending = { end: Effect.void }

export class Injector {
  /** Two replacements at once would give the servers of one cluster different disks. */
  readonly #replacing = Semaphore.makeUnsafe(1)
  readonly #stage: Stage
  readonly #servers: Servers
  readonly #draws: Draws
  readonly #operator: Program
  readonly #succeed: Parts["succeed"]
  #backup: Backup | undefined

  constructor({ draws, operator, stage, succeed }: Parts) {
    this.#stage = stage
    this.#servers = stage.servers
    this.#draws = draws
    this.#operator = operator
    this.#succeed = succeed
  }

  readonly inject = (planned: Planned): Effect.Effect<void> =>
    Effect.gen({ self: this }, function*() {
      yield* Effect.sleep(planned.fromMs)
      this.#stage.note(`fault begins: ${describe(planned)}`)
      const { end } = yield* this.#begin(planned.fault)
      yield* Effect.sleep(planned.toMs - planned.fromMs)
      this.#stage.note(`fault ends:   ${describe(planned)}`)
      yield* end
    })

  /** Begins a fault, and returns how it ends. */
  #begin(fault: Fault): Effect.Effect<Ending> {
    switch (fault._tag) {
      case "CrashLeader":
      case "IsolateLeader":
      case "PauseLeader":
      case "Outage":
      case "Transfer":
        return this.#disturbServers(fault._tag)
      case "LongOutage":
        return this.#cutPower(fault.cue)
      case "Kill":
      case "Stop":
      case "Pause":
      case "Cut":
      case "Late":
      case "WallClock": {
        const program = this.#stage.at(fault.place)
        return program === undefined ? Effect.succeed(atOnce) : this.#disturb(program, fault)
      }
      case "Revoke":
        return Effect.as(this.#revoke(fault.luck), atOnce)
      case "FullStore":
        return this.#fill
      case "Restore":
        return this.#restore
      case "Recover":
        return Effect.as(this.#recover, atOnce)
      case "CreateAnew":
        return Effect.as(this.#replace(this.#servers.create()), atOnce)
      default:
        return fault satisfies never
    }
  }

  #disturbServers(kind: "CrashLeader" | "IsolateLeader" | "PauseLeader" | "Outage" | "Transfer") {
    return Effect.gen({ self: this }, function*() {
      const servers = this.#servers
      const end = this.#stage.troubles.begin("Unreachable")
      const leader = yield* servers.leader
      const ended = Effect.sync(end)
      if (leader === undefined) return { end: ended }
      const process = servers.processes.get(leader)
      switch (kind) {
        case "CrashLeader":
          yield* servers.crash(leader)
          return { end: Effect.andThen(servers.start, ended) }
        case "Outage":
          yield* servers.stop
          return { end: Effect.andThen(servers.start, ended) }
        case "IsolateLeader":
          servers.network?.isolate(leader)
          return { end: Effect.andThen(Effect.sync(() => servers.network?.heal()), ended) }
        case "PauseLeader":
          process?.pause()
          return { end: Effect.andThen(Effect.sync(() => process?.resume()), ended) }
        case "Transfer":
          yield* Effect.ignore(servers.node(leader).transferLeadership())
          return { end: ended }
        default:
          return kind satisfies never
      }
    })
  }

  /** Stops all servers within a round trip after a cue. No other fault starts them meanwhile. */
  readonly #cutPower = Effect.fnUntraced({ self: this }, function*(this: Injector, cue: string) {
    const [stage, servers] = [this.#stage, this.#servers]
    const cued = Effect.callback<void>((resume) => {
      stage.onCue = (given) => given === cue ? stage.simulator.scheduleTask(() => resume(Effect.void)) : undefined
    })
    yield* Effect.timeoutOption(cued, cueMsMax)
    stage.onCue = () => {}
    yield* Effect.sleep(this.#draws.between(1, 12))
    stage.note("all servers lose their power")
    const end = stage.troubles.begin("Unreachable")
    servers.hasPower = false
    yield* servers.stop
    const start = Effect.suspend(() => {
      servers.hasPower = true
      return servers.start
    })
    return { end: Effect.andThen(start, Effect.sync(end)) }
  })

  #disturb(
    program: Program,
    fault: Extract<Fault, { readonly place: number }>
  ): Effect.Effect<Ending> {
    const { link, place, process, troubles } = program
    switch (fault._tag) {
      case "Kill":
        return Effect.sync(() => {
          this.#stage.kill(program)
          return { end: this.#succeed(place) }
        })
      case "Stop":
        return Effect.sync(() => {
          program.stop()
          return { end: this.#succeed(place) }
        })
      case "Pause":
        return Effect.sync(() => {
          const end = troubles.begin("Paused")
          process.pause()
          return {
            end: Effect.sync(() => {
              if (!program.isDead) process.resume()
              end()
            })
          }
        })
      case "Cut":
        return Effect.sync(() => {
          const end = troubles.begin("Unreachable")
          link.isCut = true
          return {
            end: Effect.sync(() => {
              link.isCut = program.isDead
              end()
            })
          }
        })
      case "Late":
        return Effect.sync(() => {
          const end = troubles.begin("Unreachable")
          link.lateRatio = fault.ratio
          link.lateMsMax = fault.delayMsMax
          return {
            end: Effect.sync(() => {
              link.lateRatio = 0
              // The last late answers arrive after that.
              this.#stage.simulator.after(2 * fault.delayMsMax, end)
            })
          }
        })
      case "WallClock":
        return Effect.as(Effect.sync(() => process.setWallClock(fault.byMs)), atOnce)
      default:
        return fault satisfies never
    }
  }

  /** Does what an operator would do, if the cluster answers in time. */
  #operate<A, E>(effect: Effect.Effect<A, E>): Effect.Effect<void> {
    return this.#operator.run(Effect.ignore(Effect.timeoutOption(effect, 5000)))
  }

  #revoke(luck: number): Effect.Effect<void> {
    const { leases } = this.#operator.store
    return Effect.gen({ self: this }, function*() {
      const end = this.#stage.troubles.begin("Revoked")
      yield* this.#operate(Effect.flatMap(leases.list, (all) => {
        const lease = all[luck % Math.max(1, all.length)]
        return lease === undefined ? Effect.void : leases.revoke(lease)
      }))
      end()
    })
  }

  readonly #fill = Effect.gen({ self: this }, function*() {
    const { store } = this.#operator
    const fill = Effect.gen(function*() {
      for (const bytes of fillBytes) {
        for (let i = 0;; i++) {
          const error = yield* Effect.flip(Effect.asVoid(store.put(`filling/${bytes}/${i}`, "x".repeat(bytes)))).pipe(
            Effect.catch(() => Effect.undefined)
          )
          if (error !== undefined) break
        }
      }
    })
    yield* this.#operate(fill)
    const empty = store.deleteRange("filling/")
    const emptied = Effect.retry(empty, { schedule: Schedule.spaced(500), times: 1000 })
    return { end: this.#operator.run(Effect.ignore(emptied)) }
  })

  /** Takes a backup at the beginning of the fault, and restores it at its end. */
  readonly #restore: Effect.Effect<Ending> = Effect.gen({ self: this }, function*() {
    const running = this.#servers.running()
    const taken = running.length === 0 ? undefined : yield* this.#servers.backup(this.#draws.pick(running))
    this.#backup = taken ?? this.#backup
    return { end: this.#replace(Effect.suspend(() => this.#servers.create(this.#backup))) }
  })

  readonly #recover: Effect.Effect<void> = this.#replace(
    Effect.suspend(() => this.#servers.recover(this.#draws.pick(this.#servers.members)))
  )

  /** Runs an effect that puts another cluster in the place of the present one. */
  #replace(replacement: Effect.Effect<void>): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      if (this.#servers.clusters === 0) return
      const end = this.#stage.troubles.begin("Replaced")
      yield* this.#replacing.withPermit(replacement)
      end()
    })
  }
}
