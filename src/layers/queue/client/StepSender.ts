/** Sends the steps of all jobs of one worker. */
import * as Effect from "effect/Effect"
import { type NewStep, weightOf } from "../model/JobCommands.ts"
import type { QueueClient } from "./QueueClient.ts"
import { shared } from "./SharedCommands.ts"

export class StepSender {
  readonly #queue: QueueClient
  /** True from the refusal of a step until there is room for the steps of new jobs again. */
  isShortOfRoom = false
  /** Stores a step together with those of other jobs. */
  readonly add = shared<NewStep>(
    (steps) =>
      Effect.map(this.#queue.send({ _tag: "Steps", steps, isShortOfRoom: this.isShortOfRoom }), ({ areNew }) => areNew),
    ({ id, name, value }) => id.length + name.length + value.length,
    ({ id, name }) => weightOf(this.#queue.keys.root + id + name)
  )

  constructor(queue: QueueClient) {
    this.#queue = queue
  }
}
