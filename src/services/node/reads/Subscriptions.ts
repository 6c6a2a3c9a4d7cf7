/**
 * Serves the subscriptions of the local state machine. They end with an error when the node stops,
 * or when it can no longer learn about new commands.
 */
import * as Cause from "effect/Cause"
import * as Channel from "effect/Channel"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as ErrorReporter from "effect/ErrorReporter"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type * as Pull from "effect/Pull"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { SubscriptionFailed } from "../../errors/RaftErrors.ts"
import { phrases } from "../../errors/ReleasedTexts.ts"
import { describe } from "../../machine/encoding/Reply.ts"
import type { SubscriptionContext } from "../../machine/interface/Extensions.ts"
import type { StateMachine } from "../../machine/interface/MachineService.ts"
import { inSlices } from "../../scheduling/Slices.ts"
import { CurrentOrigin, Holdings, type Origin } from "../Fairness.ts"

export interface Parts extends SubscriptionContext {
  readonly timeline: NonNullable<SubscriptionContext["timeline"]>
  readonly subscribe: StateMachine["Service"]["subscribe"]
  /** Returns the machine that a request is for. */
  readonly machineOf?: (request: Uint8Array) => object | undefined
  /** The most subscriptions that are open at a time. */
  readonly max: number
  /** Returns why this server gets no new commands, such as "this server hears no leader". */
  readonly outage: () => string | undefined
  /** Runs work in the background. */
  readonly run: (work: Effect.Effect<void>) => void
}

/**
 * The most subscriptions that are ended in one step. Ending 50,000 at once would block the server
 * for half a second.
 */
const endedMax = 200

/** An open subscription. */
interface Subscription {
  readonly machine: object | undefined
  /** Set when the subscription must end. */
  ended: SubscriptionFailed | undefined
  /** The fiber that is waiting for the state machine's next messages, if any. */
  waiting: Fiber.Fiber<unknown, unknown> | undefined
}

type Messages = readonly [Uint8Array, ...Array<Uint8Array>]

export class Subscriptions {
  readonly #parts: Parts
  readonly #open = new Set<Subscription>()
  readonly #shares = new Holdings()
  #messages = 0
  #isClosed = false
  #isEnding = false
  #pause: string | undefined

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** The number of open subscriptions, and the total number of messages delivered so far. */
  get counts(): { readonly open: number; readonly messages: number } {
    return { open: this.#open.size, messages: this.#messages }
  }

  /**
   * Called after each turn of the node. Ends all subscriptions if the node gets no new commands.
   */
  observe(): void {
    const outage = this.#open.size === 0 || this.#isEnding ? undefined : this.#parts.outage()
    if (outage === undefined) return
    this.#isEnding = true
    this.#parts.run(Effect.ensuring(this.#end(outage), Effect.sync(() => void (this.#isEnding = false))))
  }

  /** Refuses further subscriptions, and ends all that are open. */
  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    this.#isClosed = true
    return this.#end("this server is stopping")
  })

  /**
   * Runs work during which the state must not be read, such as a restore. Ends all open
   * subscriptions first.
   */
  pausedFor<A, E>(work: Effect.Effect<A, E>): Effect.Effect<A, E> {
    const ended = Effect.suspend(() => this.#end(this.#pause = "this server reads a snapshot"))
    return Effect.ensuring(Effect.andThen(ended, work), Effect.sync(() => this.#pause = undefined))
  }

  /** Ends the subscriptions to a dropped machine. A client that resumes one learns the reason. */
  endFor(machine: object): Effect.Effect<void> {
    return this.#end("the state machine was dropped", [...this.#open].filter((one) => one.machine === machine))
  }

  #end(problem: string, open: Array<Subscription> = [...this.#open]): Effect.Effect<void> {
    const message = `${problem}${phrases.subscribe}at another server, from the last position that you received`
    const failure = new SubscriptionFailed({ reason: "Interrupted", message, problem })
    return inSlices(() => {
      for (const subscription of open.splice(-endedMax)) {
        subscription.ended ??= failure
        subscription.waiting?.interruptUnsafe()
      }
      return open.length > 0
    })
  }

  /** See `RaftNode.Service.subscribe`. */
  readonly subscribe = (request: Uint8Array): Stream.Stream<Uint8Array, SubscriptionFailed> =>
    Stream.fromChannel(
      Channel.fromTransform((_, scope) => Effect.withFiber(({ context }) => this.#begin(request, scope, context)))
    )

  #begin(
    request: Uint8Array,
    scope: Scope.Scope,
    context: Context.Context<never>
  ): Effect.Effect<Pull.Pull<Messages, SubscriptionFailed>, SubscriptionFailed> {
    const { clusterId, machineOf, query, subscribe, timeline } = this.#parts
    if (subscribe === undefined) {
      const message = "the state machine of this server has no subscriptions"
      return Effect.fail(new SubscriptionFailed({ reason: "Unsupported", message }))
    }
    const refusal = this.#refusal(Context.get(context, CurrentOrigin))
    if (refusal !== undefined) return Effect.fail(refusal)
    const answer = Channel.suspend(() => Stream.toChannel(subscribe(request, { clusterId, query, timeline })))
    const subscription: Subscription = { machine: machineOf?.(request), ended: undefined, waiting: undefined }
    return Effect.flatMap(
      Channel.toPullScoped(answer, scope),
      (pull) => this.#opened(subscription, pull, scope, context)
    )
  }

  #refusal(origin: Origin): SubscriptionFailed | undefined {
    const outage = this.#isClosed ? "this server is stopping" : this.#pause ?? this.#parts.outage()
    if (outage !== undefined) {
      return new SubscriptionFailed({ reason: "Unavailable", message: `${outage}; ask another one` })
    }
    const { max } = this.#parts
    const free = max - this.#open.size
    if (this.#shares.hasRoom(origin, free)) return undefined
    const message = free > 0
      ? `this token already has ${
        this.#shares.of(origin)
      } subscriptions, which is its share of this server's ${max}; ask another server, or end some`
      : `this server already has ${max} subscriptions; ask another one, or end some`
    return new SubscriptionFailed({ reason: "TooMany", message })
  }

  #opened(
    subscription: Subscription,
    pull: Pull.Pull<Messages, SubscriptionFailed>,
    scope: Scope.Scope,
    context: Context.Context<never>
  ) {
    const origin = Context.get(context, CurrentOrigin)
    this.#open.add(subscription)
    this.#shares.add(origin, 1)
    const ended = Effect.sync(() => {
      this.#open.delete(subscription)
      this.#shares.add(origin, -1)
    })
    return Effect.as(Scope.addFinalizer(scope, ended), this.#pull(subscription, pull, context))
  }

  /**
   * Runs `pull` in a fiber of its own, which `#end` can interrupt. Racing `pull` against the end of
   * the subscription would need two fibers, and would cost more even while no message arrives.
   */
  #pull(
    subscription: Subscription,
    pull: Pull.Pull<Messages, SubscriptionFailed>,
    context: Context.Context<never>
  ): Pull.Pull<Messages, SubscriptionFailed> {
    const pulled = Effect.catchDefect(pull, failed)
    return Effect.callback((resume) => {
      if (subscription.ended !== undefined) return resume(Effect.fail(subscription.ended))
      const fiber = Effect.runForkWith(context)(pulled)
      subscription.waiting = fiber
      fiber.addObserver((exit) => {
        subscription.waiting = undefined
        if (Exit.isSuccess(exit)) this.#messages += exit.value.length
        const { ended } = subscription
        resume(ended !== undefined && Exit.hasInterrupts(exit) ? Effect.fail(ended) : exit)
      })
      return Fiber.interrupt(fiber)
    })
  }
}

/**
 * Turns a defect of the state machine into "Refused", so that the client doesn't retry. The same
 * request would probably fail on every server.
 */
const failed = (defect: unknown): Effect.Effect<never, SubscriptionFailed> =>
  Effect.andThen(
    ErrorReporter.report(Cause.die(defect)),
    Effect.fail(
      new SubscriptionFailed({ reason: "Refused", message: `the state machine has failed: ${describe(defect)}` })
    )
  )
