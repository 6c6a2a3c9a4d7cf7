/** Notices about the page itself and its connection to the server. */
import type { VNode } from "preact"
import { useRef } from "preact/hooks"
import { useCluster } from "../state/Cluster.ts"

/**
 * Says why the page can't connect to its server. It appears only until the first report on the
 * cluster arrives. After that, the header reports a lost connection.
 */
export const ConnectionNotice = (): VNode | null => {
  const { problem, view } = useCluster()
  if (problem === undefined || view !== undefined) return null
  return <p class="notice fail" role="alert">{problem.message.replace(/[^.]$/, "$&.")} The page tries again.</p>
}

/**
 * Asks the user to reload the page after its server was upgraded, because the old page may not
 * understand the new server's answers. The page doesn't reload automatically, because the user may
 * be typing.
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
