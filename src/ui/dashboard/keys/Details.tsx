/** The properties of a key, and the remaining time of its lease. */
import type { ComponentChildren, VNode } from "preact"
import { useEffect, useState } from "preact/hooks"
import { wholeDuration } from "../../../services/text/Wording.ts"
import { RequestFailed } from "../state/Requests.ts"
import { readLease, type StoredKey } from "./StoreRequests.ts"

const readMs = 2000
const tickMs = 500

interface Remaining {
  /**
   * The end of the lease on the clock of `performance.now`, which doesn't jump if the system clock
   * is changed.
   */
  readonly endMs?: number | undefined
  readonly problem?: string
}

const readRemaining = async (lease: string): Promise<Remaining> => {
  const askedMs = performance.now()
  try {
    const { remainingMs } = await readLease(lease)
    return { endMs: remainingMs === undefined ? undefined : askedMs + remainingMs }
  } catch (error) {
    return { problem: error instanceof RequestFailed && error.status === 404 ? "ended" : "unknown" }
  }
}

/**
 * Counts down the remaining time of a lease. It asks the leader for that time again regularly,
 * because a client can renew the lease.
 */
const RemainingTime = ({ lease }: { readonly lease: string }): VNode => {
  const [{ endMs, problem = "" }, set] = useState<Remaining>({})
  const [, tick] = useState(0)
  useEffect(() => {
    let isOpen = true
    let next: ReturnType<typeof setTimeout> | undefined
    // Asks again only after an answer, because requests to a server that hangs would pile up.
    const read = async () => {
      const remaining = await readRemaining(lease)
      if (!isOpen) return
      set(remaining)
      next = setTimeout(() => void read(), readMs)
    }
    set({})
    void read()
    const ticks = setInterval(() => tick((count) => count + 1), tickMs)
    return () => {
      isOpen = false
      clearTimeout(next)
      clearInterval(ticks)
    }
  }, [lease])
  if (problem !== "") return <span class="muted">{problem}</span>
  return <>{endMs === undefined ? "…" : wholeDuration(endMs - performance.now())}</>
}

const Property = ({ children, name }: { readonly name: string; readonly children: ComponentChildren }): VNode => (
  <div>
    <dt>{name}</dt>
    <dd>{children}</dd>
  </div>
)

export const Details = ({ stored }: { readonly stored: StoredKey }): VNode => (
  <dl class="key-details">
    <Property name="Version">{stored.version}</Property>
    <Property name="Revision">{stored.revision}</Property>
    {stored.version > 1 && <Property name="Created at revision">{stored.createRevision}</Property>}
    {stored.lease !== undefined && (
      <>
        <Property name="Lease">{stored.lease}</Property>
        <Property name="Deleted in">
          <RemainingTime lease={stored.lease} />
        </Property>
      </>
    )}
  </dl>
)
