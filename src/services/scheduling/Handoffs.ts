/**
 * Passes work between the loops of one node without a trip through the event loop. Each loop takes
 * its work from a queue, its *mailbox*. An event from a socket or the disk is then handled within
 * one callback, from its arrival through the Raft core's `step` to the next write.
 */
import * as Effect from "effect/Effect"
import type { SchedulerDispatcher } from "effect/Scheduler"
import * as Eager from "./Eager.ts"

type Task = () => void

/** The tasks that run at the end of the current call of `asEvent`; `undefined` outside of one. */
let following: Array<Task> | undefined

/**
 * Calls `handle`, and then runs the loops of the mailboxes to which `handle` has offered items. Use
 * it only directly in a callback of Node's event loop. Any other caller may be halfway through
 * changing some state, which those loops must not see.
 */
export const asEvent = (handle: Task): void => {
  if (following !== undefined) return handle()
  const tasks = following = [handle]
  let begun = 0
  try {
    while (begun < tasks.length) tasks[begun++]?.()
  } finally {
    following = undefined
    // If a task has thrown, still run the remaining ones. The program may survive the exception,
    // and its nodes would otherwise wait for ever.
    while (begun < tasks.length) queueMicrotask(tasks[begun++] as Task)
  }
}

/** Runs `task` when `asEvent` ends. Returns false outside of `asEvent`. */
export const afterEvent = (task: Task): boolean => following?.push(task) !== undefined

/** A queue whose loop takes all waiting items at once. */
export interface Mailbox<A> {
  /** Queues an item. The loop takes it after the present task or event, never in this call. */
  readonly offer: (item: A) => void
  /**
   * Runs the loop. Whenever the previous call of the eager function `handle` (`Eager.ts`) has
   * finished its work, it calls `handle` with all items that are waiting.
   */
  readonly run: <E>(handle: (items: ReadonlyArray<A>) => Effect.Effect<void, E>) => Effect.Effect<never, E>
  /** Drops the waiting items and all later ones. */
  readonly close: () => void
}

/**
 * The most loops that run one after the other before the event loop gets control. A write needs
 * four: the loop that steps the Raft core, the loop that persists entries, the loop that applies
 * them, and the first loop again.
 */
const handoffsMax = 6

const hooks = globalThis.process?.getBuiltinModule?.("node:async_hooks")

/** The type under which `async_hooks` reports the tasks of `inPresentContext`. */
export const resourceType = "titan/Task"

/**
 * Binds `task` to the current async context (`AsyncLocalStorage`), so that `task` doesn't see the
 * context of the code that later calls it.
 */
export const inPresentContext = (task: Task): Task => {
  const resource = hooks && new hooks.AsyncResource(resourceType)
  return resource === undefined ? task : () => resource.runInAsyncScope(task)
}

/** The mailboxes of one node. */
export class Handoffs {
  readonly #dispatcher: SchedulerDispatcher
  readonly #due: Array<Task> = []
  /** True if `#runDue` is running or will run. */
  #isPlanned = false
  #running: Task | undefined
  #handoffsLeft = 0
  /**
   * Identifies the latest call of `asEvent` that has run these loops. Each call runs them only
   * once, because loops that keep queueing work could otherwise keep that call from ever returning.
   */
  #event: typeof following

  constructor(dispatcher: SchedulerDispatcher) {
    this.#dispatcher = dispatcher
  }

  readonly #runDue: Task = inPresentContext(() => {
    this.#handoffsLeft = handoffsMax
    try {
      while (this.#due.length > 0 && this.#handoffsLeft-- > 0) {
        this.#running = this.#due.shift()
        this.#running?.()
      }
    } finally {
      this.#running = undefined
      this.#isPlanned = this.#due.length > 0
      if (this.#isPlanned) this.#dispatcher.scheduleTask(this.#runDue, 0)
    }
  })

  #add(task: Task): void {
    this.#due.push(task)
    // If a loop queues work for itself, return to the event loop before running it, so that timers
    // and connections go first.
    if (task === this.#running) this.#handoffsLeft = 0
    if (this.#isPlanned) return
    this.#isPlanned = true
    if (this.#event !== following && afterEvent(this.#runDue)) this.#event = following
    else this.#dispatcher.scheduleTask(this.#runDue, 0)
  }

  mailbox<A>(): Mailbox<A> {
    const loop = new Eager.Loop()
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
    return {
      offer: (item) => {
        if (!isClosed && items.push(item) === 1) this.#add(onDue)
      },
      run: (handle) => loop.run(() => isDue && !isClosed ? handle(takeAll()) : undefined),
      close: () => {
        isClosed = true
        items = []
      }
    }
  }
}

export const make: Effect.Effect<Handoffs> = Effect.withFiber((fiber) =>
  Effect.succeed(new Handoffs(fiber.currentDispatcher))
)
