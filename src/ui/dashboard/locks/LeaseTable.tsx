/** The table of leases. Each row lists the locks and keys that go away when its lease ends. */
import type { VNode } from "preact"
import { useState } from "preact/hooks"
import { counted, wholeDuration } from "../../../services/text/Wording.ts"
import { VisibleText } from "../keys/KeyText.tsx"
import { TableHead } from "../parts/TableHead.tsx"
import { linkTo } from "../state/Route.ts"
import { keyText, ownerIn } from "./LockKeys.ts"
import type { Lease, Snapshot } from "./LockReader.ts"
import { Remaining } from "./Remaining.tsx"
import { ShowMore } from "./ShowMore.tsx"

/** A lock or a key that ends with a lease. */
export interface Use {
  readonly text: string
  readonly prefix: string
}

/** Returns the locks and keys of each lease. */
export const usesOf = ({ locks, otherKeys }: Snapshot): ReadonlyMap<string, ReadonlyArray<Use>> => {
  const uses = new Map<string, Map<string, Use>>()
  const add = (lease: string, use: Use) => {
    const all = uses.get(lease) ?? new Map<string, Use>()
    uses.set(lease, all.set(use.prefix, use))
  }
  for (const { holders, name, prefix, waiters } of locks) {
    for (const { lease } of [...holders, ...waiters]) add(String(lease), { text: name, prefix })
  }
  for (const [lease, keys] of otherKeys) {
    if (!uses.has(lease)) uses.set(lease, new Map())
    for (const key of keys) {
      const text = keyText(key)
      const isKnown = uses.get(lease)?.has(ownerIn(text, lease)?.prefix ?? "") ?? false
      if (!isKnown) add(lease, { text, prefix: text })
    }
  }
  return new Map([...uses].map(([lease, all]) => [lease, [...all.values()]]))
}

const leasesMax = 50
const usesMax = 3

const Uses = ({ uses }: { readonly uses: ReadonlyArray<Use> | undefined }): VNode => {
  const [max, setMax] = useState(usesMax)
  if (uses === undefined) return <span class="muted">not read yet</span>
  if (uses.length === 0) return <span class="muted">no keys</span>
  return (
    <ul class="uses">
      {uses.slice(0, max).map(({ prefix, text }) => (
        <li key={prefix}>
          <a href={linkTo("keys", prefix)}>
            <VisibleText text={text} />
          </a>
        </li>
      ))}
      {uses.length > max
        ? (
          <li>
            <button type="button" class="link" onClick={() => setMax(max + 100)}>{uses.length - max} more</button>
          </li>
        )
        : null}
    </ul>
  )
}

const Labels = ({ labels }: { readonly labels: ReadonlySet<string> | undefined }): VNode | null => {
  const [first, ...others] = labels ?? []
  if (first === undefined) return null
  return (
    <div class="muted">
      <VisibleText text={others.length === 0 ? first : `${first} and ${counted(others.length, "other")}`} />
    </div>
  )
}

export const LeaseTable = (
  { end, labels, leases, mayEnd, uses }: {
    readonly leases: ReadonlyArray<Lease>
    readonly uses: ReadonlyMap<string, ReadonlyArray<Use>>
    readonly labels: ReadonlyMap<string, ReadonlySet<string>>
    readonly mayEnd: (lease: string) => boolean
    readonly end: ((lease: string) => void) | undefined
  }
): VNode => {
  const [max, setMax] = useState(leasesMax)
  return (
    <>
      <table class="stacks">
        <TableHead
          titles={["Lease", "Its locks and keys", "Ends in"]}
          buttons={end === undefined ? undefined : "Actions"}
        />
        <tbody>
          {leases.slice(0, max).map((one) => (
            <tr key={one.lease}>
              <td data-label="Lease">
                <span class="mono">{one.lease}</span>
                <Labels labels={labels.get(one.lease)} />
              </td>
              <td data-label="Its locks and keys">
                <Uses uses={uses.get(one.lease)} />
              </td>
              <td data-label="Ends in">
                <Remaining lease={one} /> <span class="muted">of {wholeDuration(one.ttlMs)}</span>
              </td>
              {end === undefined ? null : (
                <td>
                  <button type="button" class="danger" disabled={!mayEnd(one.lease)} onClick={() => end(one.lease)}>
                    End… <span class="hidden-label">lease {one.lease}</span>
                  </button>
                </td>
              )}
            </tr>
          ))}
        </tbody>
      </table>
      <ShowMore shown={max} total={leases.length} onMore={() => setMax(max + leasesMax)} />
    </>
  )
}
