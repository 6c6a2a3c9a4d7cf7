/**
 * Tracks the long-running work of a `TitanClient`, such as callbacks under locks and queue workers,
 * so that the client's `close` can wait for that work and abort it.
 */
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import { AsyncLocalStorage } from "node:async_hooks"
import { Trigger } from "../features/coordination/Trigger.ts"
import { ClosingSignal } from "./ClosingSignal.ts"
import { Closed, forCaller } from "./Errors.ts"
import * as JobLocks from "./JobLocks.ts"

/** Describes running work, so that `close` can end it and name it in its warnings. */
export interface Work {
  /** The kind of work, such as "lock". Warnings print it before `name`. */
  readonly kind: string
  readonly name: string | ReadonlyArray<string>
  /** True if the work has no end of its own, so that `close` has to ask it to stop. */
  readonly isLasting?: boolean
  /** True if the work holds a lock or permits. */
  readonly isLock?: boolean
}

/** `close` warns that it is waiting for work only after this many milliseconds. */
const quietMs = 1000

export class RunningWork {
  readonly #closing = new ClosingSignal()
  readonly #stopping = new AbortController()
  /** The controllers of running work. */
  readonly #controllers = new Set<AbortController>()
  /**
   * The error with which `close` has aborted all work, or `undefined` if it has not done so yet.
   */
  #endedBy: Closed | undefined
  readonly #stopRequest = new Trigger<void>()
  readonly #abandoned = Deferred.makeUnsafe<void>()
  /**
   * Set in the asynchronous context of running work. Code in that context may begin more work while
   * the client closes, because the outer work may need the inner work in order to finish.
   */
  readonly #inside = new AsyncLocalStorage<true>()
  readonly #running = new Map<Promise<unknown>, Work>()

  /** Aborts when no new work may begin. */
  readonly closing: AbortSignal = this.#closing.signal
  readonly unlessCutByClosing: ClosingSignal["unlessCut"] = this.#closing.unlessCut
  /**
   * The signal for work under `elect`. It aborts at the same moment as `closing`, but its reason
   * has the outcome "unknown", because that work had already begun.
   */
  readonly stopping: AbortSignal = this.#stopping.signal
  /** Completes when the client no longer waits for work that has not ended. */
  readonly abandoned: Effect.Effect<void> = Deferred.await(this.#abandoned)
  /** Ends when no work runs, including work that other work has begun. */
  readonly ended: Effect.Effect<void> = Effect.promise(async () => {
    while (this.#running.size > 0) await Promise.allSettled(this.#running.keys())
  })

  /**
   * Runs work. `begin` gets an abort signal, and an effect that completes when `close` asks the
   * work to finish. If other running work has started this work, that effect never completes,
   * because the outer work needs this work to finish first. The exception is work that never ends
   * by itself (`isLasting`), which is always asked.
   */
  run<A>(
    work: Work,
    given: AbortSignal | undefined,
    begin: (signal: AbortSignal, stopRequest: Effect.Effect<void>) => Promise<A>
  ): Promise<A> {
    const isInner = this.#inside.getStore() === true
    if (this.#closing.isAborted && !isInner) throw forCaller(new Closed({ outcome: "not-applied" }))
    const request = isInner && work.isLasting !== true ? Effect.never : this.#stopRequest.await
    const controller = new AbortController()
    const onAbort = () => {
      // The callback of `titan.elect` may pass its signal to a queue worker. That signal aborts as
      // soon as `close` is called. Don't pass such an abort on, because the worker must still let
      // its running jobs finish.
      const isStopRequest = work.isLasting === true && given?.reason === this.stopping.reason
      if (!isStopRequest) controller.abort(given?.reason)
    }
    if (this.#endedBy !== undefined) controller.abort(this.#endedBy)
    if (given?.aborted === true) onAbort()
    given?.addEventListener("abort", onAbort)
    this.#controllers.add(controller)
    const enter = (): Promise<A> => this.#inside.run(true, () => begin(controller.signal, request))
    const ended = work.isLasting === true
      ? JobLocks.lasting(enter)
      : work.isLock === true
      ? JobLocks.requesting(enter)
      : enter()
    this.#running.set(ended, work)
    return JobLocks.unlessStranded(ended.finally(() => {
      this.#running.delete(ended)
      this.#controllers.delete(controller)
      given?.removeEventListener("abort", onAbort)
    }))
  }

  acceptNoMore(): void {
    this.#closing.abort(new Closed({ outcome: "not-applied" }))
    this.#stopping.abort(new Closed({ outcome: "unknown" }))
    this.#stopRequest.fire(Exit.void)
  }

  /** Waits for the end of all work for at most `limitMs`, and reports work that takes long. */
  finish(limitMs: number, warn: (message: string) => void): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      const limit = Duration.format(Duration.millis(limitMs))
      if (Option.isSome(yield* Effect.timeoutOption(this.ended, Math.min(quietMs, limitMs)))) return
      if (limitMs > quietMs) {
        // Workers and elected leaders are asked to stop, and a running job should finish.
        const needsAdvice = [...this.#running.values()].some(({ isLasting }) => isLasting !== true)
        const advice = needsAdvice ? "; a loop under a lock must stop when titan.closing aborts" : ""
        warn(`close waits up to ${limit} for ${this.#names()}${advice}`)
        if (Option.isSome(yield* Effect.timeoutOption(this.ended, limitMs - quietMs))) return
      }
      if (limitMs > 0) warn(`close aborts the work that has not finished within ${limit}: ${this.#names()}`)
    })
  }

  abort(): void {
    this.#endedBy ??= new Closed({ outcome: "unknown" })
    for (const controller of this.#controllers) controller.abort(this.#endedBy)
  }

  abandon(): void {
    Deferred.doneUnsafe(this.#abandoned, Exit.void)
  }

  #names(): string {
    const names = [...new Set([...this.#running.values()].map(({ kind, name }) => `${kind} ${JSON.stringify(name)}`))]
    const more = names.length > 10 ? ` and ${names.length - 10} more` : ""
    return names.slice(0, 10).join(", ") + more
  }
}

/**
 * Runs work, and calls `finish` if the work has certainly run to completion. Work that has accessed
 * the property `signal` may have returned early because of an abort. So if that signal has aborted,
 * `finish` is not called. `mayBeCut` tests for this case.
 */
export const noticingEnd = async <G extends { readonly signal: AbortSignal }, A>(
  given: G,
  work: (given: G, mayBeCut: () => boolean) => Promise<A> | A,
  finish: (result: A) => void
): Promise<A> => {
  let isRead = false
  const mayBeCut = (): boolean => isRead && given.signal.aborted
  const result = await work({
    ...given,
    get signal() {
      isRead = true
      return given.signal
    }
  }, mayBeCut)
  if (!mayBeCut()) finish(result)
  return result
}
