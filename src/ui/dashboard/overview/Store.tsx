/** The size of the store and its limit, with a warning long before it is full. */
import type { VNode } from "preact"
import { findKind } from "../../../server/health/LimitAdvice.ts"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import { byteSize, counted } from "../../../services/text/Wording.ts"
import { linkTo } from "../state/Route.ts"
import { count } from "./Numbers.ts"
import { findStoreLimit, samples } from "./Samples.ts"
import { describeLimit, storeWarning } from "./StoreWarning.ts"

const { warnFrom } = findKind({ name: "store-bytes", used: 0, max: 1 })

const Meter = ({ bytes, bytesMax, historyBytes }: Record<"bytes" | "bytesMax" | "historyBytes", number>): VNode => {
  const percent = (part: number): string => `${Math.min(100, 100 * part / bytesMax)}%`
  return (
    <div
      class="meter"
      role="meter"
      aria-label="Store"
      aria-valuemin={0}
      aria-valuemax={bytesMax}
      aria-valuenow={bytes}
      aria-valuetext={`${byteSize(bytes)} of ${byteSize(bytesMax)}`}
    >
      <span class="data" style={{ width: percent(bytes - historyBytes) }} />
      <span class="old" style={{ width: percent(historyBytes) }} />
      <span class="limit" style={{ left: `${100 * warnFrom}%` }} title={`Warning from ${100 * warnFrom} %`} />
    </div>
  )
}

export const Store = ({ view }: { readonly view: ClusterView }): VNode => {
  const { store } = view
  if (store === null) {
    return (
      <section class="panel">
        <h2>Store</h2>
        <p class="muted">
          {view.leader === null
            ? "Its size is known again once the servers have a leader."
            : "These servers have no key-value store."}
        </p>
      </section>
    )
  }
  const { bytes, bytesMax, historyBytes, keys, leases } = store
  const warning = storeWarning(findStoreLimit(view), samples())
  return (
    <section class="panel store">
      <h2>Store</h2>
      <p>
        <strong>{byteSize(bytes)}</strong>
        {describeLimit(view)}
      </p>
      {bytesMax !== null && <Meter bytes={bytes} bytesMax={bytesMax} historyBytes={historyBytes} />}
      {warning !== undefined && (
        <p class="notice">
          {warning} <a href={linkTo("help", "limits")}>What to do</a>
        </p>
      )}
      <dl>
        <div>
          <dt>
            <span class="key data" aria-hidden="true" /> Keys and values
          </dt>
          <dd>{byteSize(bytes - historyBytes)} in {counted(keys, "key")}</dd>
        </div>
        <div>
          <dt>
            <span class="key old" aria-hidden="true" /> History of earlier values
          </dt>
          <dd>{byteSize(historyBytes)}</dd>
        </div>
        <div>
          <dt>Leases</dt>
          <dd>{count(leases)}</dd>
        </div>
      </dl>
      {keys === 0 && (
        <p class="muted">
          The store is empty. <a href={linkTo("keys")}>Write the first key</a>
        </p>
      )}
    </section>
  )
}
