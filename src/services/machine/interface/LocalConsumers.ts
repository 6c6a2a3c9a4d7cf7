/**
 * The consumers of a machine's events for which this server's program has handlers. This list is
 * not replicated, because the servers' programs differ during a deployment.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"

export interface LocalConsumer {
  readonly name: string
  readonly start: "oldest" | "now"
  /** The version of the machine whose events the handler expects. */
  readonly version: number
  /** Opens when the machine applies an entry that registers or drops the consumer. */
  readonly changed: Latch.Latch
  /**
   * True while this server, as the leader, delivers events to the consumer. An entry that drops the
   * consumer sets it to false.
   */
  isRunning: boolean
  /**
   * True if an entry dropped the consumer while this server was running it. A drop at any other
   * time doesn't set this, because a server that replays its log may apply a drop from long ago.
   */
  wasDropped: boolean
  /** The reason why the leader isn't delivering events to the consumer. The status shows it. */
  waitsBecause: string | undefined
}

export class LocalConsumers {
  readonly all = new Set<LocalConsumer>()
  /**
   * Called when a consumer is added. It wakes an idle leader, which then registers the consumer.
   */
  onAdded: (() => void) | undefined

  /** Keeps the consumer until the scope closes. */
  add(given: Pick<LocalConsumer, "name" | "start" | "version">): Effect.Effect<LocalConsumer, never, Scope.Scope> {
    const add = Effect.sync(() => {
      const { name, start, version } = given
      const changed = Latch.makeUnsafe()
      const consumer = { name, start, version, changed, isRunning: false, wasDropped: false, waitsBecause: undefined }
      this.all.add(consumer)
      this.onAdded?.()
      return consumer
    })
    return Effect.acquireRelease(add, (consumer) => Effect.sync(() => this.all.delete(consumer)))
  }

  has(name: string): boolean {
    return [...this.all].some((one) => one.name === name)
  }

  notify(name: string, change: "Open" | "Drop"): void {
    for (const consumer of this.all) {
      if (consumer.name !== name) continue
      if (change === "Drop") {
        consumer.wasDropped ||= consumer.isRunning
        consumer.isRunning = false
      }
      consumer.changed.openUnsafe()
    }
  }
}
