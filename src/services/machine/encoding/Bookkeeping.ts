/** Tells the entries that Titan writes for a machine from the commands of its clients. */
import * as ConsumerEntries from "./ConsumerEntries.ts"
import * as KeyEntries from "./KeyEntries.ts"
import * as TimeEntries from "./TimeEntries.ts"

/** True for the time, the aging of keys and the position of a consumer. They need no schema. */
export const isBookkeeping = (command: Uint8Array): boolean =>
  command[0] === 0
  && (TimeEntries.isMarked(command) || KeyEntries.isAging(command) || ConsumerEntries.isMarked(command))
