/** Runs a user's service for one seed, as several simulated processes, called *programs*. */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Formatter from "effect/Formatter"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Scope from "effect/Scope"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import type { ServerOptions } from "../cluster/ServerOptions.ts"
import type { Draws } from "../Draws.ts"
import { Activity } from "./Activity.ts"
import { Aim } from "./Aim.ts"
import type { Plan } from "./plan.ts"
import type { Program } from "./Program.ts"
import type { Session, Stage } from "./Stage.ts"
import { Story } from "./Story.ts"

type Clients = KeyValueClient | RaftClient
type Call<A, S> = Effect.Effect<A, unknown, NoInfer<S> | Clients | Scope.Scope>

/**
 * A service for `checkService`: its layer, its requests and its rules.
 *
 * @category options
 * @since 0.2.0
 */
export interface Service<W, S> extends ServerOptions {
  /**
   * Makes the *world*: the test's record of everything outside of the programs, such as the emails
   * that they have sent. Each run has a new world.
   */
  readonly world: () => W
  /** Returns the layer that each program builds at its start. A failed build is retried. */
  readonly layer: (world: W) => Layer.Layer<S, unknown, Clients>
  /**
   * Makes one request. Each program calls this again and again while the faults last. A request may
   * fail, or never end because its program is killed. A defect fails the check. `id` is unique
   * within a run.
   */
  readonly request: (world: W, request: { readonly id: number; readonly draws: Draws }) => Call<unknown, S>
  /**
   * Rules by name, which are checked at the end of a run. A rule that is broken returns `false` or
   * an explanation.
   */
  readonly rules: { readonly [name: string]: (world: W) => boolean | string | Call<boolean | string, S> }
}

/** The longest pause between two requests of a program, in milliseconds. */
const pauseMsMax = 1000

const textOf = (value: unknown): string => {
  // Prefer `_tag` to `name`, because some errors use `name` for the name of a lock.
  if (value instanceof Error && "_tag" in value) return [value._tag, value.message].filter(Boolean).join(": ")
  if (value instanceof Promise) return "a promise; wrap it in Effect.promise"
  return typeof value === "string" || value instanceof Error ? String(value) : Formatter.format(value)
}

export interface Limits {
  readonly settleMs: number
  /** The programs make no more requests than this. */
  readonly requestsMax: number
}

export class ServiceSession<W, S> implements Session {
  succeeded = 0
  failed = 0
  requests = 0
  lastError = "none"
  readonly settleMs: number
  readonly story: Story
  readonly activity: Activity
  readonly director: Aim
  readonly #requestsMax: number
  readonly #service: Service<W, S>
  readonly #stage: Stage
  readonly #world: W
  readonly #scopes: Array<Scope.Closeable> = []
  readonly #built = new Map<Program, Context.Context<S | Clients>>()

  constructor(service: Service<W, S>, stage: Stage, plan: Plan, { requestsMax, settleMs }: Limits) {
    this.#service = service
    this.#stage = stage
    this.#world = service.world()
    this.settleMs = settleMs
    this.#requestsMax = requestsMax
    this.story = new Story(stage)
    this.activity = new Activity(stage, this.story)
    this.director = new Aim(stage, plan, this.activity, this.story)
  }

  /**
   * Builds the service's layer for one program. The layer's scope stays open after the last
   * request, so that the service's background workers keep running.
   */
  readonly #start = Effect.fnUntraced({ self: this }, function*(this: ServiceSession<W, S>, program: Program) {
    const clients = Context.make(RaftClient, program.client).pipe(Context.add(KeyValueClient, program.store))
    const layer = Layer.provideMerge(this.#service.layer(this.#world), Layer.succeedContext(clients))
    for (;;) {
      const scope = Scope.makeUnsafe()
      const isLast = this.#stage.isOver
      this.#scopes.push(scope)
      const built = yield* Effect.exit(program.waitingFor("its layer", Layer.buildWithScope(layer, scope)))
      if (Exit.isSuccess(built)) return { scope, context: built.value }
      if (isLast || Cause.hasDies(built.cause)) return yield* Effect.failCause(built.cause)
      this.#stage.note(`${program.name} can't start: ${textOf(Cause.squash(built.cause))}`)
      yield* Effect.andThen(Scope.close(scope, built), Effect.sleep(1000))
    }
  })

  #request(program: Program, context: Context.Context<S | Clients>): Effect.Effect<void> {
    if (this.director.isQuiet || this.requests >= this.#requestsMax) return Effect.void
    const id = ++this.requests
    this.story.add(program, `begins request ${id}`)
    const request = Effect.suspend(() => {
      const call = this.#service.request(this.#world, { id, draws: program.draws })
      return Effect.isEffect(call) ? call : Effect.die(`request must return an Effect, but returned ${textOf(call)}`)
    })
    return Effect.match(program.waitingFor(`request ${id}`, Effect.provideContext(Effect.scoped(request), context)), {
      onSuccess: () => {
        this.succeeded++
        this.story.add(program, `ends request ${id}`)
      },
      onFailure: (error) => {
        this.failed++
        this.story.add(program, `fails request ${id}: ${this.lastError = textOf(error)}`)
      }
    })
  }

  readonly work = (program: Program): Effect.Effect<void, unknown> => {
    this.activity.follow(program)
    const logger = Logger.make(({ message }) =>
      this.#stage.note(`${program.name} logs: ${[message].flat().map(textOf).join(" ")}`)
    )
    return Effect.gen({ self: this }, function*() {
      const { context, scope } = yield* this.#start(program)
      this.#built.set(program, context)
      yield* Effect.onInterrupt(
        Effect.whileLoop({
          while: () => !this.#stage.isOver,
          body: () => Effect.andThen(this.#request(program, context), Effect.sleep(program.draws.below(pauseMsMax))),
          step: () => {}
        }),
        () => Scope.close(scope, Exit.interrupt())
      )
    }).pipe(
      Effect.onInterrupt(() =>
        Effect.sync(() => {
          program.exit()
          // Pause the process for good, so that its detached fibers stop as they would in a real
          // exit.
          program.process.pause()
        })
      ),
      Effect.provideService(Logger.CurrentLoggers, new Set([logger])),
      Effect.provideService(References.MinimumLogLevel, "Info")
    )
  }

  /** Checks the service's rules. They get the Effect services from the layer of a live program. */
  readonly end = Effect.fnUntraced({ self: this }, function*(this: ServiceSession<W, S>, operator: Program) {
    const [, context] = [...this.#built].findLast(([{ isDead }]) => !isDead) ?? []
    if (context === undefined) return this.#stage.fail("Liveness", "no program runs after the faults")
    this.story.close()
    for (const [name, rule] of Object.entries(this.#service.rules)) {
      const asked = Effect.suspend(() => {
        const answer = rule(this.#world)
        return Effect.isEffect(answer) ? answer : Effect.succeed(answer)
      })
      const exit = yield* Effect.exit(operator.waitingFor(`the rule "${name}"`, Effect.provideContext(asked, context)))
      if (Exit.isFailure(exit)) return this.#stage.fail(name, Cause.pretty(exit.cause))
      if (exit.value === true) continue
      const detail = typeof exit.value === "string" ? exit.value : `the rule returned ${textOf(exit.value)}`
      return this.#stage.fail(name, detail)
    }
  })

  /** Releases the resources of all layers after the run, also those of killed programs. */
  readonly close: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    for (const program of this.#stage.programs) {
      program.link.isCut = false
      program.process.resume()
      program.stop()
    }
    const closing = yield* Effect.forEach(this.#scopes, (scope) => Effect.forkDetach(Scope.close(scope, Exit.void)))
    yield* Effect.timeoutOption(Fiber.awaitAll(closing), 60_000)
  })
}
