/**
 * Copies the results of a state machine that works on raw bytes, as soon as it returns them. Such a
 * machine may return its own memory and change it with the next request, while the caller and its
 * session still hold the result.
 */
import * as Effect from "effect/Effect"
import { attached, bound } from "../../composition/BoundService.ts"
import { copy } from "../../options/Reads.ts"
import type { StateMachine } from "../interface/MachineService.ts"

/** Returns the same machine, whose results share no memory with anything else. */
export const owning = (given: StateMachine["Service"]): StateMachine["Service"] => {
  const machine = bound(given)
  return {
    ...attached(machine),
    apply: (commands, store) => Effect.map(machine.apply(commands, store), (results) => results.map(copy)),
    // Use `mapEager`, so that an answer that is ready at once needs no fiber (`PromptQueries.ts`).
    query: (query) => Effect.mapEager(machine.query(query), copy)
  }
}
