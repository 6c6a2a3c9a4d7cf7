/** The remaining time of a lease, which counts down. */
import type { VNode } from "preact"
import { useEffect, useState } from "preact/hooks"
import { wholeDuration } from "../../../services/text/Wording.ts"
import type { Lease } from "./LockReader.ts"

const stepMs = 250

/** The mounted countdowns. They share one timer, so that they all change at the same moment. */
const listeners = new Set<(nowMs: number) => void>()
let timer: ReturnType<typeof setInterval> | undefined

const listen = (listener: (nowMs: number) => void) => {
  listeners.add(listener)
  timer ??= setInterval(() => {
    const nowMs = performance.now()
    for (const one of listeners) one(nowMs)
  }, stepMs)
  return () => {
    listeners.delete(listener)
    if (listeners.size > 0) return
    clearInterval(timer)
    timer = undefined
  }
}

/** Returns `performance.now()`, several times a second. */
const useNow = (): number => {
  const [nowMs, set] = useState(() => performance.now())
  useEffect(() => listen(set), [])
  return nowMs
}

/**
 * A server's answer about a lease counts as old after this time, because the lease may have been
 * renewed since.
 */
const freshMs = 3000

/**
 * Returns the remaining time of a lease, or `undefined` if it is unknown. The time also counts as
 * unknown if less than a second is left according to an answer that is older than `freshMs`.
 */
export const findRemainingMs = ({ askedMs, endsAtMs }: Lease, nowMs: number): number | undefined =>
  endsAtMs === undefined || (endsAtMs - nowMs < 1000 && nowMs - askedMs > freshMs)
    ? undefined
    : Math.max(0, endsAtMs - nowMs)

export const Remaining = ({ lease }: { readonly lease: Lease | undefined }): VNode => {
  const nowMs = useNow()
  const remainingMs = lease === undefined ? undefined : findRemainingMs(lease, nowMs)
  if (lease === undefined || remainingMs === undefined) return <span class="muted">unknown</span>
  return (
    <span class="remaining" title={`The lease ends ${wholeDuration(lease.ttlMs)} after its last renewal`}>
      <span class="lease-bar" aria-hidden="true">
        <span style={{ transform: `scaleX(${Math.min(1, remainingMs / lease.ttlMs)})` }} />
      </span>
      {wholeDuration(remainingMs)}
    </span>
  )
}
