/** Gives the leader's rules random events, and checks their actions. The title seeds them. */
import { assert, it } from "@effect/vitest"
import { lockHoldMs } from "../../../../../src/features/sql/model/Limits.ts"
import type { Run, Version } from "../../../../../src/features/sql/model/Messages.ts"
import * as LeaderState from "../../../../../src/features/sql/server/leader/LeaderState.ts"
import { step } from "../../../../../src/features/sql/server/leader/LeaderStep.ts"
import { asksForLock, type Request } from "../../../../../src/features/sql/server/leader/WriteQueue.ts"

const idleMs = 3000

const chance = (share: number): boolean => Math.random() < share

const pick = <A>(all: ReadonlyArray<A>): A => all[Math.floor(Math.random() * all.length)] as A

const healthy: LeaderState.FileFacts = {
  hasFile: true,
  needsConversion: false,
  hasStagedPages: false,
  hasChain: true,
  writer: "Fresh"
}

/** Plays the clients, the writer and the log, and never looks at the leader's state. */
class World {
  #state = LeaderState.initial(idleMs)
  nowMs = 0
  readonly open = new Set<Request>()
  readonly #seen: Set<string>
  readonly #replies = new Map<Uint8Array, LeaderState.Reply>()
  readonly #confirmed = new Set<LeaderState.Reply>()
  readonly #asked: Array<LeaderState.Reply> = []
  readonly #committed = new Set([0])
  readonly #turns: Array<Version> = []
  #log: Array<number> = []
  #running: Array<Request> = []
  #serial = 0
  #appended = 0
  #sleepsUntilMs = 0
  transfers = 0
  /** The transaction to which the leader has promised the lock. */
  #owner: { readonly first: number; readonly turn: Version; untilMs: number; isReleased: boolean } | undefined

  constructor(seen: Set<string>) {
    this.#seen = seen
  }

  send(event: LeaderState.Event): void {
    const { actions, state } = step(Object.freeze(this.#state), event, this.nowMs)
    this.#state = state
    for (const action of actions) this.#check(action)
  }

  #end(request: Request): void {
    assert.isTrue(this.open.delete(request), "a request ends once")
  }

  #check(action: LeaderState.Action): void {
    this.#seen.add(action._tag)
    if (action._tag === "Wake") this.#sleepsUntilMs = 0
    if (action._tag === "Wait") this.#sleepsUntilMs = action.untilMs
    if (action._tag === "Confirm") this.#asked.push(action.reply)
    if (action._tag === "Acknowledge") this.#end(action.request)
    if (action._tag === "Refuse") { for (const request of action.requests) this.#end(request) }
    if (action._tag === "Run") this.#checkRun(action)
    if (action._tag === "Answer") this.#checkAnswer(action.request, this.#replies.get(action.bytes) ?? assert.fail())
    if (action._tag !== "Upkeep") return
    this.#break()
    this.send({ _tag: pick(["Opened", "Opened", "Failed", "Stalled"] as const) })
  }

  #checkRun({ isContinued, requests }: LeaderState.Batch): void {
    const owner = this.#owner
    const isOwn = isContinued && requests[0]?.run.turn === owner?.turn
    if (isOwn) this.#seen.add("Continued")
    if (owner?.isReleased === false && this.nowMs < owner.untilMs) assert.isTrue(isOwn, "only the owner runs")
    if (this.transfers > 0) assert.isFalse(requests.slice(Number(isOwn)).some(asksForLock), "no new lock")
    if (!isOwn) this.#owner = undefined
    this.#running = [...requests]
  }

  #checkAnswer(request: Request, reply: LeaderState.Reply): void {
    this.#end(request)
    if (reply.open === undefined || reply.request.run.isTentative !== true) {
      assert.isTrue(this.#committed.has(reply.serial), "a final answer follows its commit")
      assert.isTrue(reply.isCurrent || this.#confirmed.has(reply), "a quorum has confirmed the leader")
    }
    if (reply.open === undefined || request !== reply.request) return
    this.#turns.push(reply.open.turn)
    if (reply.open.turn !== this.#owner?.turn) return
    this.#owner.untilMs = this.nowMs + Math.min(request.run.holdMs ?? 0, idleMs)
  }

  #release(turn: Version | undefined): void {
    if (this.#owner !== undefined && (turn?.serial ?? 0) >= this.#owner.first) this.#owner.isReleased = true
  }

  #break(): void {
    this.#log = []
    this.#running = []
    this.#appended = 0
    this.#owner = undefined
    this.send({ _tag: "Broken" })
  }

  arrive(): void {
    const turn = chance(0.7) ? this.#turns.at(pick([-1, -1, -1, -2])) : undefined
    const run: Run = {
      work: new Uint8Array(chance(0.1) ? 0 : 1),
      ...(turn === undefined ? { skip: 0 } : { turn }),
      ...(chance(0.7) && { holdMs: pick([0, 1000, lockHoldMs]), isTentative: chance(0.2) })
    }
    const request: Request = { run, append: () => {}, answer: () => {}, isAwaited: () => true, failures: 0 }
    if (run.work.length === 0) this.#release(turn)
    this.open.add(request)
    this.send({ _tag: "Arrived", request })
  }

  write(facts = healthy): void {
    const request = this.#running.shift()
    if (request === undefined) return this.nowMs < this.#sleepsUntilMs ? undefined : this.send({ _tag: "Idle", facts })
    const owner = this.#owner
    this.#owner = undefined
    if (chance(0.02)) return this.send({ _tag: "GivenUp", count: 1 })
    if (request.run.holdMs === undefined) {
      this.#end(request)
      this.#appended = ++this.#serial
      this.#log.push(this.#appended)
      return this.send({ _tag: "PassedOn" })
    }
    const turn = { term: 1, serial: ++this.#serial }
    const open = chance(0.8) ? { turn, isHeld: asksForLock(request) } : undefined
    if (open !== undefined) this.#running = []
    if (open?.isHeld) this.#owner = { first: turn.serial, isReleased: false, ...owner, turn, untilMs: Infinity }
    const reply = { request, bytes: new Uint8Array(), serial: this.#appended, isCurrent: chance(0.7), open }
    this.#replies.set(reply.bytes, reply)
    this.send({ _tag: "Replied", reply })
  }

  replicate(): void {
    const reply = chance(0.5) ? this.#asked.shift() : undefined
    if (reply !== undefined) {
      const isLeader = chance(0.9)
      if (isLeader) this.#confirmed.add(reply)
      else this.#release(reply.open?.turn)
      return this.send({ _tag: "Confirmed", reply, isLeader })
    }
    const serial = this.#log.shift()
    if (serial === undefined) return
    this.#committed.add(serial)
    this.send({ _tag: "Applied", serial })
  }

  transfer(change: number): void {
    this.transfers += change
    this.send({ _tag: change > 0 ? "TransferPlanned" : "TransferEnded" })
  }

  disturb(): void {
    const turn = this.#turns.at(-1) ?? { term: 0, serial: 0 }
    pick([
      () => this.#break(),
      () => this.write({ ...healthy, hasFile: chance(0.7), writer: pick(["Closed", "Worn"] as const) }),
      () => this.transfer(this.transfers > 0 && chance(0.8) ? -1 : 1),
      () => this.send({ _tag: "Connected", turn }),
      () => {
        this.#release(turn)
        this.send({ _tag: "Disconnected", turn })
      }
    ])()
  }
}

it("each request ends once, one owner has the lock, and no final answer precedes its commit", () => {
  const seen = new Set<string>()
  for (let run = 0; run < 200; run++) {
    const world = new World(seen)
    for (let i = 0; i < 300; i++) {
      world.nowMs += chance(0.1) ? 900 : 1
      world[chance(0.06) ? "disturb" : pick(["arrive", "write", "write", "write", "replicate"] as const)]()
    }
    if (chance(0.5)) world.send({ _tag: "TermEnded" })
    while (world.transfers > 0) world.transfer(-1)
    for (let i = 0; i < 5000 && world.open.size > 0; i++) {
      world.nowMs += 900
      world.write()
      world.replicate()
    }
    assert.strictEqual(world.open.size, 0, "no request hangs")
  }
  assert.hasAllKeys(seen, ["Wake", "Wait", "Confirm", "Acknowledge", "Refuse", "Run", "Answer", "Upkeep", "Continued"])
})
