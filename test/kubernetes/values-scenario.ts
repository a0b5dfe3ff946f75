/** Tests the chart's output for good and bad values with `helm template`, which needs no control plane. */
import { readFileSync } from 'node:fs';
import { parse, parseAllDocuments } from 'yaml';
import { verify } from '../support/report.js';
import type { Labels, Pod, Resource } from './api-objects.js';
import { ALERTS_PATH, CHART_PATH, formatManifest, MANIFEST_PATH } from './chart-files.js';
import { failureOf, shell } from './commands.js';

/** The arguments of `helm template` that the chart must reject, and a part of each error message. */
const MISTAKES = [
  ['concord --set replicaCount=2', 'replicaCount must be at least 3'],
  ['concord --set replicas=5', 'replicas'],
  ['concord --set settings.shard=8', 'shard'],
  ['concord --set settings.peers=n1', 'peers'],
  ['concord --set persistence.size=20', 'size'],
  ['concord --set podLabels.app=other', 'podLabels cannot set the label app'],
  ['concord --set alerts.enabled=true', 'needs podMonitor.enabled'],
  ['concord --set podMonitor.enabled=true,networkPolicy.enabled=true', 'networkPolicy.monitoring'],
  ['concord --set backup.enabled=true,backup.existingClaim=backups', 'needs backup.existingSecret'],
  ['concord --set backup.enabled=true,backup.existingSecret=login', 'needs backup.existingClaim'],
  ['concord --set gateway.enabled=true', 'exactly one of'],
  ['concord --set gateway.enabled=true,gateway.insecure=true,gateway.tlsSecret=https', 'exactly one of'],
  ['concord --set gateway.enabled=true,gateway.tlsSecret=concord-node', 'has full access'],
  ['concord --set gateway.enabled=true,gateway.tlsSecret=concord-ca', 'has full access'],
  ['concord --set gateway.enabled=true,gateway.tlsSecret=own,tls.existingSecret=own', 'has full access'],
  ["concord --set 'gateway.allowHosts[0]=example.com:443'", 'allowHosts'],
  ['concord.with.dots', 'cannot name Services and nodes'],
] as const;

interface RuleGroups {
  readonly groups: readonly { readonly rules: readonly { readonly alert: string; readonly expr: string }[] }[];
}

interface Selector {
  readonly matchLabels: Labels;
}

interface PlacedPods {
  readonly template: { readonly spec: { nodeSelector?: { pool: string }; tolerations?: [{ key: string }] } };
}

const render = (args: string) => shell(`helm template ${args.replace(/^\S+/, `$& ${CHART_PATH}`)}`);

/** Returns the `spec` of the first resource of a kind, if the chart renders one. */
async function renderSpec<Spec>(kind: string, args: string): Promise<Spec | undefined> {
  const resources = parseAllDocuments(await render(args)).map((document) => document.toJS() as Resource<Spec> | null);
  return resources.find((resource) => resource?.kind === kind)?.spec;
}

export async function testValues(): Promise<void> {
  await shell(`helm lint --strict ${CHART_PATH}`);
  verify(
    formatManifest(await render('concord')) === readFileSync(MANIFEST_PATH, 'utf8'),
    'the plain manifest is the output of the chart',
  );
  for (const [args, expected] of MISTAKES) {
    const [, message = ''] = (await failureOf(render(args))).split(' failed: ');
    verify(message.includes(expected), `the chart rejects ${args}`);
  }

  verify(
    (await renderSpec('Certificate', 'concord --set tls.existingSecret=own')) === undefined,
    'an existing Secret makes cert-manager unnecessary',
  );

  const statefulSet = await renderSpec<{ template: Pod }>('StatefulSet', 'jobs --set joinOnly=true');
  const variables = new Map(statefulSet?.template.spec.containers[0].env.map(({ name, value }) => [name, value]));
  const addresses = [0, 1, 2].map((index) => `jobs-${index}.jobs.$(POD_NAMESPACE).svc.cluster.local:7101`);
  verify(
    variables.get('CONCORD_NODE_JOIN') === addresses.join() && !variables.has('CONCORD_NODE_PEERS'),
    'joinOnly replaces the initial members with addresses to join',
  );

  const placed = [
    'concord --set backup.enabled=true,backup.existingSecret=login,backup.existingClaim=backups',
    "--set 'nodeSelector.pool=storage,tolerations[0].key=dedicated'",
  ].join(' ');
  const nodes = await renderSpec<PlacedPods>('StatefulSet', placed);
  const backup = await renderSpec<{ jobTemplate: { spec: PlacedPods } }>('CronJob', placed);
  verify(
    [nodes?.template.spec, backup?.jobTemplate.spec.template.spec].every(
      (pod) => pod?.nodeSelector?.pool === 'storage' && pod.tolerations?.[0].key === 'dedicated',
    ),
    'the nodes and the backup job have the node selector and the tolerations',
  );

  const policy = await renderSpec<object>('NetworkPolicy', 'concord --set networkPolicy.enabled=true');
  verify(
    /7101/.test(JSON.stringify(policy)) && !/7180/.test(JSON.stringify(policy)),
    'the metrics port is closed by default',
  );

  const familyPolicyOf = async (values: string) =>
    (await renderSpec<{ ipFamilyPolicy?: string }>('Service', `concord ${values}`.trim()))?.ipFamilyPolicy;
  verify(
    (await familyPolicyOf('')) === undefined &&
      (await familyPolicyOf('--set ipFamilyPolicy=PreferDualStack')) === 'PreferDualStack',
    "a Service has the cluster's primary IP family, unless ipFamilyPolicy is set",
  );

  const rulesOf = (file?: RuleGroups) => file?.groups.flatMap(({ rules }) => rules) ?? [];
  const monitoring = 'jobs --namespace shop --set podMonitor.enabled=true,alerts.enabled=true';
  const rules = rulesOf(await renderSpec('PrometheusRule', monitoring));
  const expected = [
    ...rulesOf(parse(readFileSync(ALERTS_PATH, 'utf8'))).map(({ alert }) => alert),
    'ConcordPodMissing',
  ];
  verify(
    rules.map(({ alert }) => alert).join() === expected.join() &&
      rules.every(({ expr }) => expr.includes('job="concord", cluster="shop/jobs"')),
    `all ${rules.length} alert rules select only their own release`,
  );
  await testGatewayValues();
}

async function testGatewayValues(): Promise<void> {
  const args = 'concord --set gateway.enabled=true,gateway.tlsSecret=https,networkPolicy.enabled=true';
  const pod = (await renderSpec<{ template: Pod }>('Deployment', args))?.template;
  verify(
    pod?.spec.volumes.flatMap(({ secret }) => secret?.secretName ?? []).join() === 'https',
    'the gateway mounts only its own Secret',
  );
  const selectsGateway = ({ matchLabels }: Selector) =>
    Object.entries(matchLabels).every(([name, value]) => pod?.metadata.labels[name] === value);
  const policy = await renderSpec<{ podSelector: Selector; ingress: [{ from: [{ podSelector: Selector }] }] }>(
    'NetworkPolicy',
    `${args} --show-only templates/network-policy.yaml`,
  );
  verify(
    policy !== undefined &&
      !selectsGateway(policy.podSelector) &&
      selectsGateway(policy.ingress[0].from[0].podSelector),
    'the gateway can reach the nodes, and does not count as one',
  );

  const gatewayOnly = `${args},gateway.accessLog=true,podMonitor.enabled=true --set 'networkPolicy.monitoring[0].podSelector.matchLabels.app=scraper' --show-only templates/gateway.yaml`;
  const service = await renderSpec<object>('Service', gatewayOnly);
  verify(service !== undefined && !('sessionAffinity' in service), "the gateways' Service has no session affinity");
  const deployment = JSON.stringify(await renderSpec('Deployment', gatewayOnly));
  verify(deployment.includes('"maxUnavailable":0'), 'a rollout stops a gateway only after its successor is ready');
  verify(deployment.includes('--access-log'), 'gateway.accessLog enables the access log');
  for (const kind of ['PodDisruptionBudget', 'PodMonitor']) {
    const spec = await renderSpec<{ selector: Selector }>(kind, gatewayOnly);
    verify(spec !== undefined && selectsGateway(spec.selector), `a ${kind} selects the gateways`);
  }
  verify(
    JSON.stringify(await renderSpec('NetworkPolicy', gatewayOnly)).includes('scraper'),
    'networkPolicy.monitoring can reach the gateways',
  );

  // `null` deletes a default, as `helm upgrade --reuse-values` from release 0.4.0 does.
  const withoutDefaults = ['replicaCount', 'insecure', 'allowHosts', 'accessLog', 'resources'].map(
    (key) => `gateway.${key}=null`,
  );
  verify(
    (await render('concord --set gateway=null')) === (await render('concord')) &&
      (await render([args, ...withoutDefaults].join())) === (await render(args)),
    "the output is the same without the gateway's default values",
  );
}
