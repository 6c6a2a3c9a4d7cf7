/** The overview: the servers with their logs, who led when, the load, the store and the archive. */
import type { VNode } from "preact"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import { Archive } from "../overview/Archive.tsx"
import { Chart } from "../overview/Chart.tsx"
import { isTopic } from "../overview/Help.ts"
import { HelpPanel } from "../overview/HelpPanel.tsx"
import { Machines } from "../overview/Machines.tsx"
import { countVoters, findProblems } from "../overview/Problems.ts"
import { samples } from "../overview/Samples.ts"
import { Servers } from "../overview/Servers.tsx"
import { Store } from "../overview/Store.tsx"
import { Timeline } from "../overview/Timeline.tsx"
import { useLostServer } from "../overview/ViewAge.ts"
import { useCluster } from "../state/Cluster.ts"
import { linkTo, useRoute } from "../state/Route.ts"
import { permits } from "../state/TokenRights.ts"

const Load = ({ view: { commitMs, writesPerSecond } }: { readonly view: ClusterView }): VNode => {
  const recorded = samples()
  return (
    <section class="panel load" aria-label="Load">
      <Chart
        title="Writes per second"
        now={writesPerSecond}
        points={recorded.map(({ timeMs, writesPerSecond }) => ({ timeMs, value: writesPerSecond }))}
      />
      <Chart
        title="Commit latency"
        unit="ms"
        now={commitMs}
        points={recorded.map(({ commitMs, timeMs }) => ({ timeMs, value: commitMs }))}
      />
    </section>
  )
}

const Connecting = (): VNode => (
  <section class="panel empty" aria-busy="true">
    <h2>Connecting to the server…</h2>
    <p>The page shows the cluster as soon as the server answers.</p>
  </section>
)

/** Replaces the overview if this page's server is new and has not been added to a cluster yet. */
const Waiting = ({ id, url }: { readonly id: string; readonly url: string }): VNode => (
  <section class="panel empty">
    <h2>{id} is not part of a cluster yet</h2>
    <p>Add it on the page Members of another server, or run this command with the address of a member:</p>
    <code>titan member add {id} {url} --endpoint MEMBER_URL</code>
  </section>
)

/** Lists all problems but the most serious one, which the header already shows. */
const OtherProblems = ({ view }: { readonly view: ClusterView }): VNode | null => {
  const others = findProblems(view).slice(1)
  return others.length === 0 ? null : (
    <section class="panel others" aria-label="Other problems">
      <ul>
        {others.map(({ level, text, topic }) => (
          <li key={text} class={level}>
            <span aria-hidden="true">!</span>
            <span>
              {text}. <a href={linkTo("help", topic)}>What to do</a>
            </span>
          </li>
        ))}
      </ul>
    </section>
  )
}

export const Overview = (): VNode => {
  const { events, limits, view } = useCluster()
  const lost = useLostServer()
  const { page, rest } = useRoute()
  const help = page === "help" && isTopic(rest)
    ? <HelpPanel key={rest} topic={rest} view={view} isLost={lost !== undefined} />
    : null
  if (view === undefined) {
    return (
      <>
        {help}
        <Connecting />
      </>
    )
  }
  if (countVoters(view) === 0) {
    return (
      <>
        {help}
        <Waiting id={view.viewedFrom} url={view.servers[0]?.url ?? "URL"} />
      </>
    )
  }
  return (
    <div class={lost === undefined ? "overview" : "overview old"}>
      {help}
      <OtherProblems view={view} />
      <Servers view={view} />
      <Machines view={view} />
      <div class="columns">
        {permits(limits, "read", { prefix: "" }) && <Timeline events={events} view={view} />}
        <div class="side">
          <Load view={view} />
          <Store view={view} />
          <Archive view={view} />
        </div>
      </div>
    </div>
  )
}
