/**
 * Components for a *limited* token, an access token whose rights cover only some of the data. They
 * list these rights, and hide or disable the parts of a page that the token may not use.
 */
import type { ComponentChildren, VNode } from "preact"
import { ChangesProvider, useChanges, whyDisabled } from "../state/AllowChanges.ts"
import { useCluster } from "../state/Cluster.ts"
import { permits, type Target } from "../state/TokenRights.ts"

/**
 * The list of rights is collapsed if it is longer than this. The list is in the header, which
 * always stays on the screen and so must be small.
 */
const shownMax = 6

const List = ({ rights }: { readonly rights: ReadonlyArray<string> }): VNode => (
  <ul>
    {rights.map((right, i) => (
      <li key={i}>
        <code dir="ltr">{right}</code>
      </li>
    ))}
  </ul>
)

export const TokenRights = (): VNode | null => {
  const { limits } = useCluster()
  if (limits === undefined) return null
  const { name, rights } = limits
  return (
    <section class="rights" aria-label="Rights of your token">
      {rights.length <= shownMax ?
        (
          <>
            <span class="muted">The token {name} is limited to</span>
            <List rights={rights} />
          </>
        ) :
        (
          <details>
            <summary>The token {name} is limited to {rights.length} parts of the data</summary>
            <List rights={rights} />
          </details>
        )}
    </section>
  )
}

/** Takes the place of something that the token may not read. */
export const NoRight = ({ children }: { readonly children: ComponentChildren }): VNode => (
  <section class="panel empty">
    <h2>Your token has no right for {children}</h2>
    <p>The header lists its rights. Ask the operator of the cluster for another one.</p>
  </section>
)

/** Shows why nearby buttons are disabled. Renders nothing while changes are allowed. */
export const WhyDisabled = ({ hint }: { readonly hint: string }): VNode | null => {
  const changes = useChanges()
  return changes.isEnabled ? null : <span class="muted">{whyDisabled(changes, hint)}</span>
}

interface Props {
  readonly target: Target
  readonly children: ComponentChildren
}

/** Disables the buttons in `children` unless the token may change `target`. */
export const Changing = ({ children, target }: Props): VNode => {
  const changes = useChanges()
  const isPermitted = permits(useCluster().limits, "write", target)
  return (
    <ChangesProvider value={isPermitted ? changes : { ...changes, isEnabled: false, isRefused: true }}>
      {children}
    </ChangesProvider>
  )
}

/**
 * Shows its children if the token may read `target`. Their buttons work only if the token may also
 * change `target`.
 */
export const Permitted = ({ children, kind, target }: Props & { readonly kind: string }): VNode =>
  permits(useCluster().limits, "read", target)
    ? <Changing target={target}>{children}</Changing>
    : <NoRight>this {kind}</NoRight>
