/** Collects the results of a run, and formats its progress and its table. */
import type { Check, Result } from "./checks.ts"

const minutes = (seconds: number): string => (seconds / 60).toFixed(1)

export class Progress {
  readonly #checks: ReadonlyArray<Check>
  readonly #stored: ReadonlySet<Check>
  readonly #results = new Map<Check, Result>()

  /** `stored` has the checks that have passed in an earlier run. */
  constructor(checks: ReadonlyArray<Check>, stored: ReadonlySet<Check>) {
    this.#checks = checks
    this.#stored = stored
  }

  record(check: Check, result: Result): void {
    this.#results.set(check, result)
  }

  #count(checks: ReadonlyArray<Check>) {
    const results = checks.flatMap((check) => this.#results.get(check) ?? [])
    const stored = checks.filter((check) => this.#stored.has(check)).length
    const passed = results.filter(({ isPassed }) => isPassed).length
    const seconds = results.reduce((sum, result) => sum + result.seconds, 0)
    const tests = results.reduce((sum, { testCount = 0 }) => sum + testCount, 0)
    return {
      tests,
      passed,
      stored,
      failed: results.length - passed,
      left: checks.length - results.length - stored,
      seconds
    }
  }

  #byPart() {
    const parts = [...new Set(this.#checks.map(({ part }) => part))]
    return parts.map((part) => [part, this.#count(this.#checks.filter((check) => check.part === part))] as const)
  }

  get isPassed(): boolean {
    const { failed, left } = this.#count(this.#checks)
    return failed + left === 0
  }

  line(seconds: number): string {
    const { failed, left } = this.#count(this.#checks)
    const { length } = this.#checks
    const open = this.#byPart().flatMap(([part, count]) => count.left > 0 ? `${part} ${count.left}` : [])
    return `${minutes(seconds)} min: ${length - left} of ${length} checks, ${failed} failed; left: ${open.join(", ")}`
  }

  /** The minutes of a part are the sum of its checks, which run beside others. */
  table(): string {
    const rows = [
      ["part", "passed", "stored", "failed", "not run", "tests", "minutes"],
      ...this.#byPart().map(([part, { failed, left, passed, seconds, stored, tests }]) => [
        part,
        passed,
        stored,
        failed,
        left,
        tests,
        minutes(seconds)
      ])
    ]
    const { failed, passed, stored } = this.#count(this.#checks)
    return [
      ...rows.map((row) => row.map((cell, i) => i === 0 ? `${cell}`.padEnd(10) : `${cell}`.padStart(9)).join("")),
      "",
      ...[...this.#results].flatMap(([{ command }, { isPassed }]) => isPassed ? [] : `FAILED  ${command}`),
      `${passed + stored} passed, ${failed} failed`
    ].join("\n")
  }

  /** Returns a line for each check that has run, the longest first. */
  times(): string {
    return [...this.#results].toSorted(([, a], [, b]) => b.seconds - a.seconds)
      .map(([{ name, part }, { seconds }]) => `${seconds.toFixed(1).padStart(7)} s  ${part.padEnd(10)}${name}\n`).join(
        ""
      )
  }
}
