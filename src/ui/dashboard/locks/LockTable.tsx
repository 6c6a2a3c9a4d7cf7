/** The table of locks. A click on a lock's name lists all programs that hold it or wait for it. */
import type { VNode } from "preact"
import { useId, useState } from "preact/hooks"
import type { Contender } from "../../../features/coordination/Contender.ts"
import { VisibleText } from "../keys/KeyText.tsx"
import { TableHead } from "../parts/TableHead.tsx"
import { useChanges, whyDisabled } from "../state/AllowChanges.ts"
import type { Lock } from "./LockIndex.ts"
import type { Lease } from "./LockReader.ts"
import { Remaining } from "./Remaining.tsx"
import { ShowMore } from "./ShowMore.tsx"
import { heldSince, holdersText, kindWords, programName, queueText } from "./Words.ts"

interface Props {
  readonly leases: ReadonlyMap<string, Lease>
  /** Opens the dialog that ends a lease, or `undefined` if this page may not change anything. */
  readonly end: ((lease: string) => void) | undefined
  /** Returns true if the user's access token may end a lease, which deletes the lease's keys. */
  readonly mayEnd: (lease: string) => boolean
}

/** At first, the table shows at most this many programs for each lock, and this many locks. */
const programsMax = 50
const locksMax = 100

const Program = (
  { end, leases, lock, mayEnd, number, one }: Props & {
    readonly lock: Lock
    readonly one: Contender
    readonly number: number
  }
): VNode => {
  const isHolder = number === 0
  const lease = String(one.lease)
  const shared = one.kind === "read" ? ", shared" : ""
  const state = lock.kind === "barrier"
    ? "has arrived"
    : isHolder
    ? `holds it${shared}`
    : `waits, number ${number}${shared}`
  return (
    <tr>
      <td data-label="Program">
        <VisibleText text={programName(one)} />
      </td>
      <td data-label="State">{state}</td>
      <td data-label="Since">{isHolder ? heldSince(lock, one) : "–"}</td>
      <td data-label="Lease ends in">
        <Remaining lease={leases.get(lease)} />
      </td>
      <td data-label="Token" class="mono">{one.token}</td>
      <td>
        {end === undefined || one.lease === 0
          ? null
          : (
            <button type="button" class="danger" disabled={!mayEnd(lease)} onClick={() => end(lease)}>
              End lease… <span class="hidden-label">of {programName(one)}</span>
            </button>
          )}
      </td>
    </tr>
  )
}

const Programs = ({ lock, ...props }: Props & { readonly lock: Lock }): VNode => {
  const [max, setMax] = useState(programsMax)
  const why = whyDisabled(useChanges(), "To end a lease, allow changes at the top of the page.")
  const all = [
    ...lock.holders.map((one) => [one, 0] as const),
    ...lock.waiters.map((one, i) => [one, i + 1] as const)
  ]
  return (
    <>
      <table class="stacks">
        <TableHead titles={["Program", "State", "Since", "Lease ends in", "Token"]} buttons="Actions" />
        <tbody>
          {all.slice(0, max).map(([one, number]) => (
            <Program key={one.key} {...props} lock={lock} one={one} number={number} />
          ))}
        </tbody>
      </table>
      {all.length > max
        ? <button type="button" onClick={() => setMax(max + programsMax)}>Show more of {all.length} programs</button>
        : null}
      {props.end === undefined ? <p class="muted">{why}</p> : null}
    </>
  )
}

const Row = ({ lock, ...props }: Props & { readonly lock: Lock }): VNode => {
  const [isOpen, setOpen] = useState(false)
  const details = useId()
  const [first] = lock.holders
  return (
    <>
      <tr>
        <td>
          <button
            type="button"
            class="name"
            aria-expanded={isOpen}
            aria-controls={details}
            onClick={() => setOpen(!isOpen)}
          >
            <VisibleText text={lock.name} />
          </button>
          <span class="muted kind">{kindWords[lock.kind][0]}</span>
        </td>
        <td data-label="Held by">
          <VisibleText text={holdersText(lock)} />
        </td>
        {first === undefined
          ? <td class="none" colSpan={2}>–</td>
          : (
            <>
              <td data-label="Since">{heldSince(lock, first)}</td>
              <td data-label="Lease ends in">
                <Remaining lease={props.leases.get(String(first.lease))} />
              </td>
            </>
          )}
        {lock.kind === "barrier" || lock.waiters.length === 0
          ? <td class="none">–</td>
          : (
            <td data-label="Waiting">
              <VisibleText text={queueText(lock.waiters)} />
            </td>
          )}
      </tr>
      <tr id={details} class="programs" hidden={!isOpen}>
        <td colSpan={5}>{isOpen ? <Programs {...props} lock={lock} /> : null}</td>
      </tr>
    </>
  )
}

export const LockTable = ({ locks, ...props }: Props & { readonly locks: ReadonlyArray<Lock> }): VNode => {
  const [max, setMax] = useState(locksMax)
  return (
    <>
      <table class="stacks">
        <TableHead titles={["Name", "Held by", "Since", "Lease ends in", "Waiting"]} />
        <tbody>{locks.slice(0, max).map((lock) => <Row key={lock.prefix} {...props} lock={lock} />)}</tbody>
      </table>
      <ShowMore shown={max} total={locks.length} onMore={() => setMax(max + locksMax)} />
    </>
  )
}
