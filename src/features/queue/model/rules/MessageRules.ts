/**
 * Stores the messages that are sent to a job, from feature level 5 on. The messages with one name
 * fill numbered slots, called *places*. The handler's Nth `waitFor` with that name reads the Nth
 * place. If that wait times out, the place holds `timedOut` instead of a message.
 */
import { escape } from "../../../../layers/kv/ReservedPrefixes.ts"
import type { BulkResult, Message } from "../JobCommands.ts"
import { messagesMax, refusalsMax } from "../Limits.ts"
import { fits, type QueueKeys } from "../QueueKeys.ts"
import { decodeStep, encodeStep, isRead, overrun, parsePath, pathOf, timedOut } from "../StepRecords.ts"
import type { Keys, Moves, Stored } from "./JobMoves.ts"
import * as Logs from "./LogRules.ts"
import { wake } from "./StepRules.ts"

/** The messages of one name. */
class Inbox {
  readonly #store: Keys
  readonly #prefix: string
  readonly #job: Stored
  readonly #name: string
  readonly #timeMs: number

  constructor(store: Keys, prefix: string, job: Stored, name: string, timeMs: number) {
    this.#store = store
    this.#prefix = prefix
    this.#job = job
    this.#name = name
    this.#timeMs = timeMs
  }

  #get(path: string): Stored | undefined {
    const stored = this.#store.get(this.#prefix + path)
    return stored !== undefined && stored.revision > this.#job.createRevision ? stored : undefined
  }

  #numberIn(path: string): number | undefined {
    const stored = this.#get(path)
    return stored && Number(decodeStep(stored.value).text)
  }

  readonly has = (path: string): boolean => this.#get(path) !== undefined

  put(path: string, text: string | Uint8Array): void {
    if (!fits(this.#prefix + path)) throw new Error("the id of the job and the name of the message must fit into a key")
    this.#store.put(this.#prefix + path, encodeStep(this.#timeMs, text))
  }

  /**
   * Finds a message that a worker's schema has refused and that the handler has never received.
   * Deletes the refusal, and returns the message's place for reuse.
   */
  takeRefused(): number | undefined {
    const later = this.#store.first(`${this.#prefix}+refused/`, refusalsMax)
    for (const path of [pathOf("refused", this.#name), ...later.map(({ key }) => key.slice(this.#prefix.length))]) {
      const { name, occurrence } = parsePath(path)
      const isOpen = this.has(path) && !isRead(this.has, name, occurrence)
      if (isOpen && name !== this.#name) continue
      this.#store.delete(this.#prefix + path)
      if (isOpen) return occurrence
    }
    return undefined
  }

  /**
   * Returns the first free place. An empty place whose wait has passed its deadline is marked as
   * timed out, and skipped.
   */
  freePlace(): number {
    const cursor = pathOf("inbox", this.#name)
    const stored = this.#numberIn(cursor) ?? 1
    const from = stored >= 1 && stored <= 2 * messagesMax ? Math.floor(stored) : 1
    let place = from
    for (;; place++) {
      const message = pathOf("message", this.#name, place)
      if (this.has(message)) continue
      if ((this.#numberIn(pathOf("wait", this.#name, place)) ?? Infinity) >= this.#timeMs) break
      this.put(message, timedOut)
    }
    if (place > from + 1) this.put(cursor, `${place}`)
    return place
  }

  get isFull(): boolean {
    return this.#store.count(`${this.#prefix}message/`) + this.#store.count(`${this.#prefix}+message/`) >= messagesMax
  }
}

/**
 * Returns the place for a new message, or `undefined` to drop it. A message with a key is dropped
 * if the key was sent before. One without a key is dropped unless it gets the first place, or a
 * wait has begun for its place.
 */
const admit = (inbox: Inbox, { key, name }: Message): number | undefined => {
  const sent = key === undefined ? undefined : pathOf("sent", `${escape(name)}/${key}`)
  if (sent !== undefined && inbox.has(sent)) return undefined
  const place = inbox.freePlace()
  const isAwaited = inbox.has(pathOf("wait", name, place))
  if (sent === undefined && place > 1 && !isAwaited) return undefined
  if (!isAwaited && inbox.isFull) throw new Error(`a job takes at most ${messagesMax} messages`)
  if (sent !== undefined) inbox.put(sent, "")
  return place
}

/**
 * Stores a message. In the result, `last` is set if the job exists, and `count` is 1 if the message
 * is new.
 */
export const send = (store: Keys, keys: QueueKeys, moves: Moves, sent: Message, timeMs: number): BulkResult => {
  const { id, key, message, name } = sent
  const job = store.get(keys.job(id))
  if (job === undefined) return store.get(keys.endOf(id)) ? { count: 0, last: id } : { count: 0 }
  Logs.begin(store, keys, id)
  const inbox = new Inbox(store, keys.stepsOf(id), job, name, timeMs)
  // Replace a refused message only while the job doesn't run, because the worker that runs it may
  // be about to accept that message.
  const mayReplace = key === undefined && (store.placeOf(keys, id) ?? store.get(keys.endOf(id))) !== undefined
  const place = name === overrun ? 1 : (mayReplace ? inbox.takeRefused() : undefined) ?? admit(inbox, sent)
  if (place === undefined) return { count: 0, last: id }
  inbox.put(pathOf("message", name, place), message)
  wake(store, keys, moves, id)
  return { count: 1, last: id }
}
