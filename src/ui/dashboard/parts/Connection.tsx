/** Notices about the page itself and its connection to the server. */
import type { VNode } from "preact"
import { useRef } from "preact/hooks"
import { useCluster } from "../state/Cluster.ts"

/**
 * Says why the page can't connect, as long as it has never had data. After that, the header reports
 * a lost connection instead.
 */
export const ConnectionNotice = (): VNode | null => {
  const { problem, view } = useCluster()
  if (problem === undefined || view !== undefined) return null
  return <p class="notice fail" role="alert">{problem.message.replace(/[^.]$/, "$&.")} The page tries again.</p>
}

/**
 * Asks the user to load the page again after an upgrade of its server, whose answers may differ.
 * The page doesn't reload automatically, because the user may be typing.
 */
export const UpgradeNotice = (): VNode | null => {
  const { view } = useCluster()
  const first = useRef<string | undefined>(undefined)
  const version = view?.servers.find(({ id }) => id === view.viewedFrom)?.status?.version
  first.current ??= version
  if (version === undefined || version === first.current) return null
  return (
    <p class="notice" role="status">
      {view?.viewedFrom} now runs version {version}, but this page is from {first.current}.{" "}
      <button type="button" onClick={() => location.reload()}>Load the page again</button>
    </p>
  )
}
