/** Installs the chart with all options, and operates it by the manual while a client in another namespace writes. */
import { writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { projectRoot } from '../mutations/project-files.js';
import { verify } from '../support/report.js';
import { CHART_PATH } from './chart-files.js';
import { eventually, failureOf, shell } from './commands.js';
import { ApiError } from './control-plane.js';
import { followManual } from './manual.js';
import type { NodeRow, TestKubernetes } from './test-kubernetes.js';

const NAMESPACE = 'chart';
const DOMAIN = 'cluster.test';
const INITIAL_IDS = ['concord-0', 'concord-1', 'concord-2'];
const SAFETY_CHECK = 'Waiting until the cluster is safe';
const HELM_UPGRADE = `helm upgrade concord ${CHART_PATH} --reset-then-reuse-values`;
const VALUES = {
  clusterDomain: DOMAIN,
  settings: { shards: 4, memory_budget: 134_217_728 },
  tls: { existingSecret: 'own-certificate' },
  podMonitor: { enabled: true },
  alerts: { enabled: true },
  networkPolicy: { enabled: true, monitoring: [{ namespaceSelector: {} }] },
  backup: { keep: 1 },
  // These values do not affect the scenario, but the API server validates their output.
  image: { pullSecrets: ['registry'] },
  podLabels: { team: 'platform' },
  podAnnotations: { owner: 'platform' },
  nodeSelector: { 'kubernetes.io/os': 'linux' },
  tolerations: [{ key: 'dedicated', operator: 'Exists' }],
  service: { annotations: { owner: 'platform' } },
};

export async function testChart(kubernetes: TestKubernetes): Promise<void> {
  await install(kubernetes);
  const client = await kubernetes.startClient('shop', `concord-client.${NAMESPACE}.svc.${DOMAIN}:7101`);
  for (const step of [rollOut, evictDuringPartition, backUp, scale, replaceVolume]) {
    await step(kubernetes);
    await client.awaitProbeSuccess();
  }
  await kubernetes.auditAndStop(client);
}

async function install(kubernetes: TestKubernetes): Promise<void> {
  kubernetes.dns.domain = DOMAIN;
  for (const tag of ['v1', 'v2']) kubernetes.kubelet.images.set(`registry.example.com/concord:${tag}`, projectRoot());
  await kubernetes.setZoneLabels(true);
  await kubernetes.enterNewNamespace(NAMESPACE);
  await kubernetes.createCertificateSecret(VALUES.tls.existingSecret);
  const valuesPath = join(tmpdir(), 'values.json');
  writeFileSync(valuesPath, JSON.stringify(VALUES));
  await followManual(kubernetes, 'Installing with Helm', (command) =>
    command.startsWith('helm') ? `${command} --values ${valuesPath}` : command,
  );
  await kubernetes.awaitMembers(INITIAL_IDS);
  await awaitZones(kubernetes, 'a,b,c');
  const nodes = await kubernetes.concord<NodeRow[]>('nodes');
  verify(
    nodes.every(({ id, address }) => address === `${id}.concord.${NAMESPACE}.svc.${DOMAIN}:7101`),
    'the members have fully qualified addresses in the configured domain',
  );
}

function awaitZones(kubernetes: TestKubernetes, expected: string): Promise<void> {
  return eventually(`the nodes are in the zones ${expected}`, async () => {
    const zones = (await kubernetes.concord<NodeRow[]>('nodes')).map(({ zone }) => zone).sort();
    if (zones.join() !== expected) throw new Error(`the zones are ${zones}`);
    return true;
  });
}

async function rollOut(kubernetes: TestKubernetes): Promise<void> {
  await followManual(kubernetes, SAFETY_CHECK);
  let fewestReady = INITIAL_IDS.length;
  const sampler = setInterval(() => {
    const ready = kubernetes.workers().filter(({ isReady, isStopping }) => isReady && !isStopping);
    fewestReady = Math.min(fewestReady, ready.length);
  }, 100);
  await followManual(kubernetes, 'Rolling upgrades');
  clearInterval(sampler);
  await kubernetes.awaitMembers(INITIAL_IDS);
  verify(
    INITIAL_IDS.every((id) => kubernetes.worker(id).pod.spec.containers[0].image.endsWith(':v2')) && fewestReady === 2,
    'the rollout has replaced all pods, one at a time',
  );
}

async function evictDuringPartition(kubernetes: TestKubernetes): Promise<void> {
  const isEvicted = async (name: string, query = '') => {
    const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name } };
    try {
      await kubernetes.api.call('POST', `/api/v1/namespaces/${NAMESPACE}/pods/${name}/eviction${query}`, eviction);
      return true;
    } catch (error) {
      if (error instanceof ApiError && error.status === 429 && /disruption budget/.test(error.message)) return false;
      throw error;
    }
  };
  const canEvict = (name: string) => isEvicted(name, '?dryRun=All');
  const [cutOff, other] = [kubernetes.worker('concord-2'), kubernetes.worker('concord-1')];

  await eventually('a pod of the healthy cluster can be evicted', () => canEvict('concord-1'));
  // The kubelet still reaches the pod, so only the node's own answer can make the pod unready.
  cutOff.machine.setOnlyReachableAddress(kubernetes.address);
  await eventually('the cut-off pod is not ready', () => !cutOff.isReady);
  verify((await fetch(`http://${cutOff.machine.address}:7180/healthz`)).ok, 'the cut-off pod is alive');
  await shell("kubectl wait --for=jsonpath='{.status.currentHealthy}'=2 pdb/concord --timeout=120s");
  verify(!(await isEvicted('concord-1')) && other.isReady, 'the eviction of a second pod is refused');
  await eventually('the cut-off pod itself can be evicted', () => canEvict('concord-2'));

  cutOff.machine.setOnlyReachableAddress(null);
  await eventually('the eviction succeeds after the partition has ended', () => isEvicted('concord-1'));
  verify(cutOff.exits.length === 0, 'the cut-off pod was not restarted');
  await eventually('the evicted pod is replaced', () => kubernetes.worker('concord-1') !== other);
  await kubernetes.awaitMembers(INITIAL_IDS);
}

async function backUp(kubernetes: TestKubernetes): Promise<void> {
  const runJob = async (name: string) => {
    await shell(`kubectl create job ${name} --from=cronjob/concord-backup --warnings-as-errors`);
    const find = () => kubernetes.workers().find(({ pod }) => pod.metadata.labels['job-name'] === name);
    await eventually(`the job ${name} has ended`, () => find()?.exits.length === 1);
    const worker = find();
    if (worker?.exits[0] !== 0) throw new Error(`the job ${name} failed: ${worker?.output}`);
    return { container: worker.container, files: (await worker.container.exec('ls /backups')).trim() };
  };
  const { secret } = await kubernetes.concord<{ secret: string }>('user nightly backup');
  const secretPath = join(tmpdir(), 'nightly.secret');
  writeFileSync(secretPath, `${secret}\n`);
  await kubernetes.api.call('POST', `/api/v1/namespaces/${NAMESPACE}/persistentvolumeclaims`, {
    metadata: { name: 'concord-backups' },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '20Gi' } } },
  });
  await followManual(kubernetes, 'Backups', (command) =>
    command.startsWith('kubectl exec') ? '' : command.replace('nightly.secret', secretPath),
  );
  const first = await runJob('first');
  const { files, container } = await runJob('second');
  verify(/^concord\.\w+\.backup$/.test(files) && files > first.files, `the job keeps only the newest backup: ${files}`);
  const { result } = JSON.parse(await container.exec(`concord backup --verify /backups/${files} --json`));
  verify(result.messages > 0 && result.files === 1, `the backup restores, with ${result.messages} messages`);
}

async function scale(kubernetes: TestKubernetes): Promise<void> {
  await followManual(kubernetes, 'Scaling up');
  await kubernetes.awaitMembers([...INITIAL_IDS, 'concord-3', 'concord-4']);
  const refusal = await failureOf(shell(`${HELM_UPGRADE} --set replicaCount=3`));
  verify(/concord-3 is still a member/.test(refusal), 'the chart refuses to scale down before the nodes are removed');

  await followManual(kubernetes, SAFETY_CHECK);
  await followManual(kubernetes, 'Scaling down');
  await followManual(kubernetes, SAFETY_CHECK);
  // The same steps for the next pod, except that the operator forgets to delete its claim.
  await followManual(kubernetes, 'Scaling down', (command) =>
    command.includes('delete pvc') ? '' : command.replace('concord-4', 'concord-3').replace('Count=4', 'Count=3'),
  );
  await kubernetes.awaitMembers(INITIAL_IDS);
  const removed = kubernetes.worker('concord-3');

  await shell(`${HELM_UPGRADE} --set replicaCount=4`);
  await eventually('a pod with the volume of a removed node exits, and explains how to join again', () => {
    const worker = kubernetes.worker('concord-3');
    return worker !== removed && worker.exits.includes(3) && /removed.*empty volume/s.test(worker.output);
  });
  await followManual(kubernetes, 'Scaling up again');
  await kubernetes.awaitMembers([...INITIAL_IDS, 'concord-3-r2']);
}

async function replaceVolume(kubernetes: TestKubernetes): Promise<void> {
  const lost = kubernetes.worker('concord-0');
  await lost.container.exec('mv /data/identity.json /data/base /data/log /tmp');
  await shell('kubectl delete pod concord-0');
  await eventually('a pod that has lost its data exits', () => {
    const worker = kubernetes.worker('concord-0');
    return worker !== lost && worker.exits.length > 0;
  });
  await followManual(kubernetes, 'Replacing a lost volume');
  await followManual(kubernetes, SAFETY_CHECK);
  const members = (await kubernetes.concord<NodeRow[]>('nodes')).map(({ id }) => id);
  verify(members.includes('concord-0-r2'), `the wait has ended only after the new node joined: ${members}`);
}
