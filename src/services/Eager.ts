/**
 * Work that begins when its function is called, and needs a fiber only if it has to wait. Resuming
 * a fiber costs more than most steps of a single request.
 *
 * An *eager* function returns an `Exit` if its work is complete, and otherwise the rest of the
 * work, which its caller must run exactly once. `Effect.fnUntracedEager` makes such functions.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"

type Operation = (...given: ReadonlyArray<never>) => Effect.Effect<unknown>

const eagerForms = new WeakMap<object, unknown>()

/** Returns an ordinary function for a service, whose effect calls `eager`. `of` finds it again. */
export const lazy = <P extends ReadonlyArray<unknown>, A>(
  eager: (...given: P) => Effect.Effect<A>
): (...given: P) => Effect.Effect<A> => {
  const ordinary = (...given: P): Effect.Effect<A> => Effect.suspend(() => eager(...given))
  eagerForms.set(ordinary, eager)
  return ordinary
}

/**
 * Returns the eager form of a service's function. The form belongs to the function and not to the
 * service, so a program that replaces the function is called itself, and in a fiber.
 */
export const of = <K extends string, S extends Readonly<Record<K, Operation>>>(service: S, name: K): S[K] => {
  // Called as a method, because it may use `this`.
  const inFiber: Operation = (...given) => Effect.suspend(() => service[name](...given))
  return (eagerForms.get(service[name]) ?? inFiber) as S[K]
}

/** An eager function that does the next piece of work, or returns `undefined` if there is none. */
type Work<E> = () => Effect.Effect<unknown, E> | undefined

/** Does all the work that needs no fiber. Returns the first piece that needs one, or has failed. */
const untilWaiting = <E>(work: Work<E>): Effect.Effect<unknown, E> | undefined => {
  try {
    let begun = work()
    while (Exit.isExit(begun) && begun._tag === "Success") begun = work()
    return begun
  } catch (defect) {
    return Exit.die(defect)
  }
}

const hooks = globalThis.process?.getBuiltinModule?.("node:async_hooks")

/** Binds `call` to the present async context, so that it never sees its caller's context. */
const inPresentContext = (call: () => void): () => void => {
  // The test kit takes resources with other names for waits in real time.
  const resource = hooks && new hooks.AsyncResource("effect/Fiber")
  return resource === undefined ? call : () => resource.runInAsyncScope(call)
}

/** Does pieces of work one after the other, and sleeps while there are none. */
export class Loop {
  /** Present while the loop sleeps. */
  #proceed: (() => void) | undefined

  /** Looks for work at once, unless the loop is at work already or does not run. */
  wake(): void {
    this.#proceed?.()
  }

  /** Runs the loop until a piece of work fails. */
  run<E>(work: Work<E>): Effect.Effect<never, E> {
    const sleep = Effect.callback<unknown, E>((resume) => {
      let isInterrupted = false
      const proceed: () => void = inPresentContext(() => {
        this.#proceed = undefined
        const rest = untilWaiting(() => isInterrupted ? undefined : work())
        if (rest !== undefined) resume(rest)
        else if (!isInterrupted) this.#proceed = proceed
      })
      proceed()
      return Effect.sync(() => {
        isInterrupted = true
        this.#proceed = undefined
      })
    })
    return Effect.forever(sleep, { disableYield: true })
  }
}

/** A queue whose loop takes all waiting items at once. */
export interface Mailbox<A> {
  /** Queues an item. The loop takes it in a later task of the scheduler, never in this call. */
  readonly offer: (item: A) => void
  /** Passes the waiting items to the eager function `handle`, whenever its last work has ended. */
  readonly run: <E>(handle: (items: ReadonlyArray<A>) => Effect.Effect<void, E>) => Effect.Effect<never, E>
  /** Drops the waiting items and all later ones. */
  readonly close: () => void
}

export const mailbox = <A>(): Effect.Effect<Mailbox<A>> =>
  Effect.withFiber(({ currentDispatcher }) => {
    const loop = new Loop()
    let items: Array<A> = []
    let isDue = false
    let isClosed = false
    const onDue = (): void => {
      isDue = true
      loop.wake()
    }
    const takeAll = (): ReadonlyArray<A> => {
      const taken = items
      items = []
      isDue = false
      return taken
    }
    return Effect.succeed<Mailbox<A>>({
      offer: (item) => {
        if (!isClosed && items.push(item) === 1) currentDispatcher.scheduleTask(onDue, 0)
      },
      run: (handle) => loop.run(() => isDue && !isClosed ? handle(takeAll()) : undefined),
      close: () => {
        isClosed = true
        items = []
      }
    })
  })
