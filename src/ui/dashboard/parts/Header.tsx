/** The header of every page: the state of the cluster in one sentence, key figures and links. */
import type { ComponentChildren, VNode } from "preact"
import type { ClusterView } from "../../../server/ui/Protocol.ts"
import { figure, termColor } from "../overview/Numbers.ts"
import {
  countVoters,
  describeHealthy,
  findProblems,
  isIncomplete,
  isTransferring,
  mayFail,
  type Problem
} from "../overview/Problems.ts"
import { useRecorder } from "../overview/Samples.ts"
import { useLostServer } from "../overview/ViewAge.ts"
import { TokenRights } from "../rights/Rights.tsx"
import { useChanges } from "../state/AllowChanges.ts"
import { useCluster } from "../state/Cluster.ts"
import { linkTo } from "../state/Route.ts"

/**
 * Removes durations and counts from the text of a problem, for screen readers. These amounts change
 * all the time, and a screen reader would read the text aloud again at every change.
 */
export const withoutAmounts = (text: string): string =>
  text
    .replaceAll(/ for [\d.]+ (?:ms|s|min|h|days)\b/g, "")
    .replaceAll(/ \d+ entries behind\b/g, " behind")
    .replaceAll(/ \([^()]+ of [^()]+\)/g, "")

const Figure = ({ children, title }: { readonly title: string; readonly children: ComponentChildren }): VNode => (
  <div>
    <dt>{title}</dt>
    <dd>{children}</dd>
  </div>
)

/** Shows the key figures. "Can lose" is the number of servers that may fail before writes stop. */
const Figures = ({ view }: { readonly view: ClusterView }): VNode => {
  const term = Math.max(0, ...view.servers.map(({ status }) => status?.term ?? 0))
  const all = countVoters(view)
  const left = mayFail(view)
  const nobody = isTransferring(view) ? "changing" : <span class="fail">none</span>
  if (all === 0) return <span class="muted">{view.viewedFrom} is not part of a cluster</span>
  return (
    <dl>
      <Figure title="Leader">
        {view.leader === null ? nobody : (
          <>
            <span class="dot" style={{ background: termColor(term) }} aria-hidden="true" /> {view.leader}
          </>
        )}
      </Figure>
      <Figure title="Term">{term}</Figure>
      <Figure title="Can lose">
        {isIncomplete(view)
          ? "–"
          : <span class={left < 0 ? "fail" : ""}>{left < 1 ? "none" : `${left} of ${all}`}</span>}
      </Figure>
      <Figure title="Writes">{view.writesPerSecond === null ? "–" : `${figure(view.writesPerSecond)}/s`}</Figure>
      <Figure title="Commit latency">{view.commitMs === null ? "–" : `${figure(view.commitMs)} ms`}</Figure>
    </dl>
  )
}

/** Returns true if this page's server has been removed from the cluster. */
const isRemoved = (view: ClusterView): boolean =>
  countVoters(view) > 0 && view.servers.some(({ id, member }) => id === view.viewedFrom && member === null)

/** Links to the dashboards of the other servers, for use when this page has lost its server. */
const OtherServers = ({ servers, viewedFrom }: ClusterView): VNode => (
  <>
    {servers.filter(({ id, problem, url }) => id !== viewedFrom && problem === null && url !== null).map((
      { id, url }
    ) => <a key={id} href={`${url}/ui`}>Open {id}</a>)}
  </>
)

const Sentence = ({ lost, view }: { readonly view: ClusterView; readonly lost: Problem | undefined }): VNode => {
  const [found] = findProblems(view)
  const problem: Problem | undefined = lost ?? found
  const isPartial = lost === undefined && found !== undefined && view.leader === null && countVoters(view) > 1
  return (
    <div class={`sentence ${problem?.level ?? "ok"}`}>
      <p>
        <span aria-hidden="true">{problem === undefined ? "✓" : "!"}</span>
        <span>
          <strong>{problem?.text ?? describeHealthy(view)}.</strong>
          {isPartial && <span>This is the view of {view.viewedFrom}.</span>}
          {problem !== undefined && <a href={linkTo("help", problem.topic)}>What to do</a>}
          {(lost !== undefined || isRemoved(view)) && <OtherServers {...view} />}
        </span>
      </p>
      <span class="hidden-label" role="status">
        {problem === undefined ? "All servers work" : withoutAmounts(problem.text)}
      </span>
    </div>
  )
}

const AllowChanges = (): VNode => {
  const { enable, isEnabled, isRefused: isReader = false } = useChanges()
  return (
    <label class="right">
      <input
        type="checkbox"
        checked={isEnabled}
        disabled={isReader}
        onChange={({ currentTarget }) => enable(currentTarget.checked)}
      />
      Allow changes{isReader && <span class="muted">(your token is read-only)</span>}
    </label>
  )
}

interface Links {
  readonly pages: ReadonlyArray<readonly [path: string, title: string]>
  readonly shown: string
}

const Pages = ({ pages, shown }: Links): VNode => (
  <nav aria-label="Pages">
    {pages.map(([path, title]) => (
      <a key={path} href={linkTo(path)} aria-current={path === shown ? "page" : undefined}>{title}</a>
    ))}
  </nav>
)

export const Header = ({ pages, shown }: Links): VNode => {
  const { view } = useCluster()
  const lost = useLostServer()
  useRecorder()
  return (
    <header class={lost === undefined ? "bar" : "bar outdated"}>
      <div class="summary">
        <h1 title={view === undefined ? undefined : `Cluster ${view.clusterId}`}>
          Titan <span class="muted">{view?.clusterId}</span>
        </h1>
        {lost !== undefined && <strong class="fail">Outdated</strong>}
        {view === undefined ? <span class="muted">Connecting…</span> : <Figures view={view} />}
        <AllowChanges />
      </div>
      <TokenRights />
      {view !== undefined && <Sentence view={view} lost={lost} />}
      <Pages pages={pages} shown={shown} />
    </header>
  )
}
