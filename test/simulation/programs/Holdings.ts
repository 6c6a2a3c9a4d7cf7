/**
 * A model of permits that programs hold for a time. A lock and a leadership are one permit.
 *
 * All times are those of the simulation, which no program knows. So the model judges what really
 * happens at the same time, whatever the clocks of the programs show.
 */
import type { Origin } from "../../../src/testing/programs/Link.ts"
import type { Program } from "../../../src/testing/programs/Program.ts"
import type { Stage } from "../../../src/testing/programs/Stage.ts"

/** A program that was paused needs this time to notice that it has lost its lease. */
const noticeMs = 1100

/** Elections and retries after a trouble take up to this time. */
const settleMs = 8000

export interface Claim {
  readonly program: Program
  /** The number of permits. All of them, if the claim excludes all others. */
  readonly take: number
  readonly fromMs: number
  /** When the program stopped to ask for permits or to hold them. */
  toMs: number
}

/** The answer that gave a program its permits. */
interface Grant extends Origin {
  readonly heldMs: number
}

export class Holdings {
  readonly #stage: Stage
  readonly #what: string
  readonly #permits: number
  readonly #ttlMs: number
  readonly #claims: Array<Claim> = []
  readonly #held = new Map<Claim, Grant>()
  /** The latest token that each cluster has granted. */
  readonly #lastTokens = new Map<number, number>()

  constructor(stage: Stage, what: string, { permits, ttlMs }: { readonly permits: number; readonly ttlMs: number }) {
    this.#stage = stage
    this.#what = what
    this.#permits = permits
    this.#ttlMs = ttlMs
  }

  /** A program begins to ask for permits. */
  claim(program: Program, take: number): Claim {
    const claim: Claim = { program, take, fromMs: this.#stage.nowMs, toMs: Infinity }
    this.#claims.push(claim)
    return claim
  }

  /** The program has got the permits, and begins to work. */
  hold(claim: Claim, token: number): void {
    const grant = { ...claim.program.link.latest, heldMs: this.#stage.nowMs }
    this.#stage.note(`${claim.program.name} has ${this.#what}, token ${token} of cluster ${grant.cluster}`)
    this.#held.set(claim, grant)
    this.#check(claim)
    if (this.#permits === 1 && token <= (this.#lastTokens.get(grant.cluster) ?? 0)) {
      this.#stage.fail("fencing tokens rise with every holder", `${claim.program.name} gets ${token} for ${this.#what}`)
    }
    this.#lastTokens.set(grant.cluster, token)
  }

  /** The work has ended. */
  release(claim: Claim): void {
    if (this.#held.delete(claim)) this.#stage.note(`${claim.program.name} ends its work under ${this.#what}`)
  }

  /** The call has returned. */
  end(claim: Claim): void {
    claim.toMs = this.#stage.nowMs
  }

  /**
   * Returns false if the guarantee has ended: the program did not run, or somebody has ended its
   * lease or replaced the cluster that granted it. The program then has time to notice that.
   */
  #isGuarded({ program }: Claim, { cluster, heldMs, sentMs }: Grant): boolean {
    const { nowMs, servers, troubles } = this.#stage
    if (program.isDead || program.process.isPaused) return false
    const wasPaused = program.troubles.has(Math.max(heldMs, nowMs - noticeMs), ["Paused"])
    const sinceMs = nowMs - this.#ttlMs - noticeMs
    const wasReplaced = cluster !== servers.clusters && troubles.has(sinceMs, ["Replaced"])
    return !wasPaused && !wasReplaced && !troubles.has(Math.max(sentMs, sinceMs), ["Revoked"])
  }

  /** Checks that those who hold permits at this moment have no more than there are. */
  #check(claim: Claim): void {
    if (!this.#held.has(claim)) return
    const holders = [...this.#held]
    const sum = holders.reduce((sum, [{ take }]) => sum + take, 0)
    if (sum <= this.#permits) return
    const guarded = holders.filter((one) => this.#isGuarded(...one))
    if (guarded.reduce((sum, [{ take }]) => sum + take, 0) > this.#permits) {
      const names = guarded.map(([{ program }, { heldMs }]) => `${program.name} since ${heldMs.toFixed(0)} ms`)
      return this.#stage.fail("never more holders than permits", `${names.join(" and ")} have ${this.#what}`)
    }
    // A program that has lost its permits must notice that.
    this.#stage.simulator.after(500, () => this.#check(claim))
  }

  /** Returns true if the claim may have permits, or wait for them, at or after `sinceMs`. */
  #mayMatter({ fromMs, program, toMs }: Claim, sinceMs: number): boolean {
    const isClean = toMs < Infinity &&
      !this.#stage.isTroubled(program, fromMs - settleMs, ["Unreachable", "Paused", "Replaced"])
    // A lock that a program could not release ends with its lease, which each new leader prolongs.
    const end = program.isDead || toMs < Infinity ? Math.min(toMs, this.#stage.nowMs) : Infinity
    return isClean ? toMs > sinceMs : end + 3 * this.#ttlMs + settleMs > sinceMs
  }

  /** The program was told that others have the permits. */
  refused(claim: Claim): void {
    const others = this.#claims.filter((one) => one !== claim && this.#mayMatter(one, claim.fromMs))
    const taken = others.reduce((sum, { take }) => sum + take, 0)
    if (taken + claim.take > this.#permits) return
    this.#stage.fail(
      "free permits are given",
      `${claim.program.name} gets none for ${this.#what}, although others use at most ${taken} of ${this.#permits}`
    )
  }

  /** The program was told that it has lost the permits. */
  lost({ program }: Claim, reason: string): void {
    const sinceMs = this.#stage.nowMs - 2 * this.#ttlMs - settleMs
    if (this.#stage.isTroubled(program, sinceMs)) return
    this.#stage.fail("nothing is lost without a reason", `${program.name} loses ${this.#what}: ${reason}`)
  }
}
