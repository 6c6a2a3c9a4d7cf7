/** The page "Locks": the holders and waiters of each lock, and a table of all leases. */
import type { VNode } from "preact"
import { useMemo, useState } from "preact/hooks"
import { EndLease } from "../locks/EndLease.tsx"
import { LeaseTable, usesOf } from "../locks/LeaseTable.tsx"
import type { Kind } from "../locks/LockKeys.ts"
import type { Snapshot } from "../locks/LockReader.ts"
import { LockTable } from "../locks/LockTable.tsx"
import { NoLocks } from "../locks/NoLocks.tsx"
import { useLocks } from "../locks/useLocks.ts"
import { kindWords, labelsByLease, search } from "../locks/Words.ts"
import { useChanges } from "../state/AllowChanges.ts"
import { useCluster } from "../state/Cluster.ts"
import type { RequestFailed } from "../state/Requests.ts"
import { mayDelete } from "../state/TokenRights.ts"

const kinds: ReadonlyArray<Kind> = ["lock", "election", "semaphore", "barrier", "etcd"]

const Kinds = ({ chosen, choose, snapshot: { locks } }: {
  readonly chosen: Kind | undefined
  readonly choose: (kind: Kind | undefined) => void
  readonly snapshot: Snapshot
}): VNode | null => {
  const present = kinds.map((kind) => [kind, locks.filter((lock) => lock.kind === kind).length] as const)
    .filter(([kind, count]) => count > 0 || kind === chosen)
  // With a single kind, there is nothing to choose.
  if (present.length < 2 && chosen === undefined) return null
  return (
    <div class="kinds" role="group" aria-label="Kind">
      <button type="button" aria-pressed={chosen === undefined} onClick={() => choose(undefined)}>
        All <span class="muted">{locks.length.toLocaleString()}</span>
      </button>
      {present.map(([kind, count]) => (
        <button
          key={kind}
          type="button"
          aria-pressed={chosen === kind}
          onClick={() => choose(kind)}
        >
          {kindWords[kind][1]} <span class="muted">{count.toLocaleString()}</span>
        </button>
      ))}
    </div>
  )
}

const Found = ({ snapshot }: { readonly snapshot: Snapshot }): VNode => {
  const [text, setText] = useState("")
  const [kind, setKind] = useState<Kind>()
  const [ending, setEnding] = useState<string>()
  const { isEnabled } = useChanges()
  const byId = useMemo(() => new Map(snapshot.leases.map((one) => [one.lease, one])), [snapshot])
  const uses = useMemo(() => usesOf(snapshot), [snapshot])
  const labels = useMemo(() => labelsByLease(snapshot.locks), [snapshot])
  const locks = search(snapshot.locks, text).filter((lock) => kind === undefined || lock.kind === kind)
  const end = isEnabled ? setEnding : undefined
  const { limits } = useCluster()
  // A limited token may end only a lease that the server lists for it. The server leaves out leases
  // that also have keys beyond the token's rights.
  const mayEnd = (lease: string): boolean =>
    limits === undefined || (byId.has(lease) && mayDelete(limits, (uses.get(lease) ?? []).map(({ prefix }) => prefix)))
  return (
    <div class="lock-page">
      <section class="panel locks" aria-labelledby="locks-title">
        <div class="tools">
          <h2 id="locks-title">Locks</h2>
          <Kinds chosen={kind} choose={setKind} snapshot={snapshot} />
          <label>
            <span class="hidden-label">Search by name, program or lease</span>
            <input
              type="search"
              placeholder="Name, program or lease"
              value={text}
              onInput={({ currentTarget }) => setText(currentTarget.value)}
            />
          </label>
        </div>
        {snapshot.locks.length === 0 ? <NoLocks /> : locks.length === 0
          ? <p class="empty" role="status">No lock, program or lease has this text.</p>
          : <LockTable locks={locks} leases={byId} end={end} mayEnd={mayEnd} />}
      </section>
      <section class="panel locks" aria-labelledby="leases-title">
        <h2 id="leases-title">
          Leases <span class="muted">{snapshot.leases.length.toLocaleString()}</span>
        </h2>
        <p class="muted">
          A lease ends if its program doesn't renew it in time. Its locks are then free, and its keys are deleted.
        </p>
        {snapshot.leases.length === 0
          ? null
          : <LeaseTable leases={snapshot.leases} labels={labels} uses={uses} end={end} mayEnd={mayEnd} />}
      </section>
      {ending === undefined
        ? null
        : <EndLease lease={ending} locks={snapshot.locks} close={() => setEnding(undefined)} />}
    </div>
  )
}

const describeProblem = ({ message, tag }: RequestFailed): string =>
  tag === "NoLeader"
    ? "The cluster has no leader now. Until it has one, no lease ends, and no lock changes its holder."
    : `The page can't read the locks, and tries again: ${message}`

export const Locks = (): VNode => {
  const { problem, snapshot } = useLocks()
  return (
    <>
      {problem === undefined ?
        null :
        <p class="notice fail" role="alert">{describeProblem(problem)}</p>}
      {snapshot === undefined
        ? problem === undefined ? <section class="panel empty">Reads the locks…</section> : null
        : <Found snapshot={snapshot} />}
    </>
  )
}
