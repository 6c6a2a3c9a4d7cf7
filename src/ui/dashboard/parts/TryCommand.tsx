/**
 * Shows example `titan` commands on a page that has no data yet. Adds `--endpoint` if the cluster
 * is not at a default address.
 */
import type { VNode } from "preact"
import { useCluster } from "../state/Cluster.ts"
import { memberUrls, withEndpoint } from "../state/Endpoint.ts"
import { Command } from "./Command.tsx"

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
