/**
 * Copies of a program that run a job on a schedule.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as CronJob from "../../../../src/features/cron/CronJob.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Stage } from "../../../../src/testing/programs/Stage.ts"

interface Start {
  readonly program: Program
  readonly fromMs: number
  /** The number of the cluster that knows of this start. */
  readonly cluster: number
  /** True if the program was stopped during the run. */
  isInterrupted: boolean
}

/** The time in which a run must start after its own time, if nothing is wrong. */
const lateMs = 15_000

/** A program learns of a run if nothing disturbs it this long before and after the run starts. */
const noticeMs = 1000

const start = (stage: Stage, draws: Draws) => {
  const everySeconds = draws.pick([5, 10])
  const ttl = draws.pick([1500, 3000, 10_000])
  const restarts = draws.pick([0, 0, 1])
  const overlap = draws.pick(["wait", "parallel"])
  const schedule = `*/${everySeconds} * * * * *`
  const starts = new Map<number, Array<Start>>()
  /** When each program has started. */
  const programs = new Map<Program, number>()
  /** The wall-clock time at which the present cluster was first observed. */
  let since = Infinity
  let cluster = 0
  /** The longest time by which the clock of a program was behind. All runs may be late by it. */
  let behindMs = 0

  const nowWall = () => stage.clock.currentTimeMillisUnsafe()
  const timeOf = (at: number) => new Date(at).toISOString().slice(11, 19)

  /**
   * Returns true if a new cluster may repeat a run: a clock is behind, and the job can have been
   * created there by a program that does not know of the run.
   */
  const isForgotten = ({ cluster, fromMs }: Start, at: number): boolean =>
    cluster !== stage.servers.clusters && at > since - behindMs &&
    [...programs].some(([program, startedMs]) =>
      startedMs > fromMs - noticeMs || stage.isTroubled(program, fromMs - noticeMs, undefined, fromMs + noticeMs)
    )

  const begins = (program: Program, at: number): Start => {
    observe()
    const before = (starts.get(at) ?? []).filter((one) => !isForgotten(one, at))
    stage.note(`${program.name} starts the run for ${timeOf(at)}`)
    const wasInterrupted = before.every(({ fromMs, isInterrupted, program }) =>
      isInterrupted || stage.isTroubled(program, fromMs - 2 * ttl)
    )
    if (before.length > (wasInterrupted ? restarts : 0)) {
      const [first] = before
      stage.fail("a scheduled time starts once", `${first?.program.name} and ${program.name} start ${timeOf(at)}`)
    }
    const started: Start = { program, fromMs: stage.nowMs, cluster, isInterrupted: false }
    starts.set(at, [...before, started])
    return started
  }

  const work = (program: Program) => ({ at }: CronJob.Run) =>
    Effect.suspend(() => {
      const started = begins(program, at.getTime())
      return Effect.onInterrupt(
        Effect.sleep(program.draws.between(1, program.draws.pick([100, 2000, 8000]))),
        () => Effect.sync(() => void (started.isInterrupted = true))
      )
    })

  const observe = (): void => {
    behindMs = Math.max(behindMs, ...[...programs.keys()].map(({ process }) => nowWall() - process.wallMs))
    if (cluster === stage.servers.clusters || stage.servers.running().length === 0) return
    cluster = stage.servers.clusters
    since = nowWall()
  }

  const untilOver = Effect.repeat(Effect.sync(observe), { until: () => stage.isOver, schedule: Schedule.spaced(500) })

  return {
    work: Effect.fnUntraced(function*(program: Program) {
      programs.set(program, stage.nowMs)
      const options = { ttl, restarts, overlap, missed: 100, label: program.name }
      const running = CronJob.run("a", schedule, work(program), options)
      yield* Effect.raceFirst(running, Effect.andThen(untilOver, Effect.sleep(2 * lateMs)))
    }),
    end: Effect.fnUntraced(function*() {
      const until = nowWall() - 2 * lateMs - behindMs
      const recorded = new Set((yield* CronJob.runs("a")).map(({ at }) => at.getTime()))
      const periodMs = everySeconds * 1000
      for (let at = Math.ceil((since + lateMs) / periodMs) * periodMs; at < until; at += periodMs) {
        if (starts.has(at) || recorded.has(at)) continue
        return stage.fail("no scheduled time is forgotten", `no program has started the run for ${timeOf(at)}`)
      }
    })
  }
}

export const jobs: Feature = { name: "jobs", start }
