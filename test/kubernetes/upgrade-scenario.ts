/** Applies the generated manifest over a running cluster of release 0.3.0, on machines without zone labels. */
import { projectRoot } from '../mutations/project-files.js';
import { verify } from '../support/report.js';
import { RELEASED_MANIFEST_PATH } from './chart-files.js';
import { eventually, shell } from './commands.js';
import { followManual } from './manual.js';
import type { NodeRow, TestKubernetes } from './test-kubernetes.js';

const NAMESPACE = 'released';
const IDS = ['concord-0', 'concord-1', 'concord-2'];

/** `release` is a built checkout of release 0.3.0. */
export async function testUpgrade(kubernetes: TestKubernetes, release: string): Promise<void> {
  const hasAddresses = async (suffix: string) =>
    (await kubernetes.concord<NodeRow[]>('nodes')).every(({ id, address }) => address === `${id}.${suffix}:7101`);
  // A recreated object has a new UID, and a changed `spec` has a new generation.
  const listKeptObjects = () =>
    shell(
      "kubectl get pvc,certificates,issuers -o jsonpath='{range .items[*]}{.metadata.uid} {.metadata.generation}{end}'",
    );

  kubernetes.dns.domain = 'cluster.local';
  kubernetes.kubelet.images.set('concord', release);
  await kubernetes.setZoneLabels(false);
  await kubernetes.enterNewNamespace(NAMESPACE);
  await kubernetes.createCertificateSecret('concord-node');
  await shell(`kubectl apply -f ${RELEASED_MANIFEST_PATH}`);
  await kubernetes.awaitMembers(IDS);
  verify(await hasAddresses('concord'), 'release 0.3.0 has stored short addresses');
  const client = await kubernetes.startClient(NAMESPACE, 'concord:7101');
  const before = await listKeptObjects();

  kubernetes.kubelet.images.set('concord', projectRoot());
  await followManual(kubernetes, 'Upgrading from the manifest of 0.3.0', (command) =>
    command.replace('apply', 'apply --validate=strict --warnings-as-errors'),
  );
  await kubernetes.awaitMembers(IDS);
  verify(
    kubernetes
      .workers()
      .map(({ exits }) => exits.join())
      .join(' ') === '0 0 0   ',
    'the rollout has replaced each pod once, and no node has crashed',
  );
  verify((await listKeptObjects()) === before, 'the claims, certificates and issuers are unchanged');
  await eventually('the members have fully qualified addresses', () =>
    hasAddresses(`concord.${NAMESPACE}.svc.cluster.local`),
  );
  await client.awaitProbeSuccess();

  await shell('kubectl delete pods -l app=concord');
  await eventually('all pods are ready after a restart of the whole cluster', () =>
    IDS.every((id) => kubernetes.worker(id).isReady),
  );
  await kubernetes.auditAndStop(client);
}
