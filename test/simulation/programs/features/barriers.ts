/**
 * Programs that wait for each other, again and again. Each meeting has a barrier of its own, and
 * every machine sends one program to it.
 */
import * as Effect from "effect/Effect"
import * as Barrier from "../../../../src/features/coordination/Barrier.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Stage } from "../../../../src/testing/programs/Stage.ts"

interface Arrival {
  readonly program: Program
  readonly fromMs: number
  toMs: number
  /** `undefined` while the program waits, and if it never learns the result. */
  result: "passed" | "refused" | "failed" | undefined
}

interface Meeting {
  readonly arrivals: Array<Arrival>
  /** The cluster at the first arrival. Another cluster forgets who has arrived. */
  readonly cluster: number
}

/** All must have waited for this time together, before a refusal is wrong. */
const togetherMs = 1000

const start = (stage: Stage, draws: Draws) => {
  const ttlMs = draws.pick([1500, 3000, 10_000])
  const parties = draws.between(2, 3)
  const meetings = new Map<number, Meeting>()
  /** The next meeting of each machine. */
  const next = new Map<number, number>()

  const check = (number: number, { arrivals, cluster }: Meeting): void => {
    if (cluster !== stage.servers.clusters) return
    const passed = arrivals.filter(({ result }) => result === "passed")
    const refused = arrivals.filter(({ result }) => result === "refused")
    const names = (some: ReadonlyArray<Arrival>) => some.map(({ program }) => program.name).join(", ")
    if (passed.length > 0 && (refused.length > 0 || arrivals.length < parties)) {
      const others = refused.length > 0 ? `${names(refused)} may not` : `only ${arrivals.length} of ${parties} arrived`
      return stage.fail("a barrier opens for all or for none", `${names(passed)} may pass barrier ${number}, ${others}`)
    }
    const since = Math.max(...arrivals.map(({ fromMs }) => fromMs))
    const until = Math.min(...arrivals.map(({ toMs }) => toMs))
    const isCalm = !arrivals.some(({ program, result }) =>
      // A program that was killed while it waited no longer counts.
      (program.isDead && result === undefined) || stage.isTroubled(program, since - 2 * ttlMs)
    )
    if (refused.length > 0 && arrivals.length === parties && until - since > togetherMs && isCalm) {
      stage.fail("a barrier opens when all have arrived", `${names(refused)} may not pass barrier ${number}`)
    }
  }

  const once = Effect.fnUntraced(function*(program: Program) {
    const number = next.get(program.place) ?? 0
    next.set(program.place, number + 1)
    const meeting = meetings.get(number) ?? { arrivals: [], cluster: stage.servers.clusters }
    meetings.set(number, meeting)
    const arrival: Arrival = { program, fromMs: stage.nowMs, toMs: Infinity, result: undefined }
    meeting.arrivals.push(arrival)
    const waitMs = program.draws.pick([500, 3000, 10_000])
    const done = Effect.match(Barrier.wait(`a${number}`, parties, { ttl: ttlMs, wait: waitMs }), {
      onFailure: (error) => error._tag === "BarrierTimeout" ? "refused" as const : "failed" as const,
      onSuccess: () => "passed" as const
    })
    const leave = Effect.sync(() => void (arrival.toMs = stage.nowMs))
    arrival.result = yield* Effect.ensuring(program.waitingFor(`barrier ${number}`, done), leave)
    stage.note(`${program.name} at barrier ${number}: ${arrival.result}`)
    check(number, meeting)
  })

  return {
    work: Effect.fnUntraced(function*(program: Program) {
      while (!stage.isOver && program.place <= parties) {
        yield* once(program)
        yield* Effect.sleep(program.draws.between(1, program.draws.pick([10, 1000])))
      }
    })
  }
}

export const barriers: Feature = { name: "barriers", start }
