/**
 * Shows example `titan` commands on a page that has no data yet. Adds `--endpoint` if the cluster
 * is not at a default address.
 */
import type { VNode } from "preact"
import { useCluster } from "../state/Cluster.ts"
import { Command } from "./Command.tsx"
import { memberUrls, withEndpoint } from "./Endpoint.ts"

export const TryCommand = ({ lines }: { readonly lines: ReadonlyArray<string> }): VNode => {
  const urls = memberUrls(useCluster().view?.servers)
  return (
    <div class="try">
      {lines.map((line) => <Command key={line} text={withEndpoint(line, urls)} />)}
      <p>
        If the shell doesn't find <code>titan</code>, write <code>npx titan</code>{" "}
        in the folder where you cloned or installed it.
      </p>
    </div>
  )
}
