/**
 * Routine operations: sets up four machines, and runs a client on a fifth while links fail or are slow. Then renews the
 * certificate, and connects many clients simultaneously.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { print, verify } from '../support/report.js';
import { DIST_DIRECTORY } from './machine.js';
import { CLI_SCRIPT, NODE_SCRIPT, parseInvitation, type SimulatedSite } from './site.js';

const WORKER_SCRIPT = join(DIST_DIRECTORY, 'test/machines/worker.js');
const CROWD_SCRIPT = join(DIST_DIRECTORY, 'test/machines/crowd.js');
const JOB_COUNT = 300;
const CLIENT_COUNT = 1000;

async function fetchGroups(concord: (...args: string[]) => Promise<string>) {
  const { result } = JSON.parse(await concord('groups', '--json')) as { result: { group: string; term: number }[] };
  return result;
}

export async function runRoutineOperations(site: SimulatedSite): Promise<void> {
  const addMachine = () => site.addMachine();
  const [m1, m2, m3, m4, m5] = [addMachine(), addMachine(), addMachine(), addMachine(), addMachine()];
  const setupOutput = await m1.startAndAwaitOutput([NODE_SCRIPT, 'setup'], /open the TUI/);
  print(setupOutput.trimEnd());
  const invitation = parseInvitation(setupOutput);
  for (const machine of [m2, m3])
    print((await machine.startAndAwaitOutput([NODE_SCRIPT, 'setup'], /is a member.*/, `${invitation}\n`)).trimEnd());
  const concord = (...args: string[]) => m1.run([CLI_SCRIPT, '--connect', 'concord', ...args]);
  print(
    (
      await m4.startAndAwaitOutput(
        [NODE_SCRIPT, 'setup'],
        /is a member/,
        `${parseInvitation(await concord('invite'))}\n`,
      )
    ).trimEnd(),
  );
  verify(/up 4 of 4/.test(await concord('status')), 'four nodes are up');
  verify(/up 4 of 4/.test(await m3.run([CLI_SCRIPT, 'status'])), 'root needs no secret on a machine that runs a node');

  // Remove the invitation's user, to simulate the invitation expiring after an hour.
  const expiredInvitation = parseInvitation(await concord('invite'));
  await concord('user', /join-\d+/.exec(expiredInvitation)?.[0] ?? '', 'remove', '--yes');
  const setupError = await m5
    .run([NODE_SCRIPT, 'setup'], `${expiredInvitation}\n`)
    .catch((error: Error) => error.message);
  verify(
    /a new one with `sudo concord invite`/.test(setupError),
    'the error for an expired invitation explains how to get a new one',
  );

  const secret = /once: (\S+)/.exec(await concord('user', 'worker', 'write', 'queue=jobs*'))?.[1] ?? '';
  const workerOutput = m5.run([WORKER_SCRIPT, `${m1.address}:7101`, `${JOB_COUNT}`], null, { CONCORD_SECRET: secret });
  const linkFaults = (async () => {
    for (const machine of [m2, m3, m1]) {
      await sleep(1000);
      machine.setLinkUp(false);
      await sleep(3000);
      machine.setLinkUp(true);
      await sleep(1000);
      machine.limitBandwidth(500);
      await sleep(2000);
      machine.removeBandwidthLimit();
    }
  })();
  const { refused, seen } = JSON.parse(await workerOutput) as { refused: string; seen: number[] };
  verify(
    refused.includes('worker lacks the permission `write queue=mail`'),
    `the worker is denied access to the queue mail: ${refused}`,
  );
  verify(
    new Set(seen).size === JOB_COUNT && seen.length === JOB_COUNT,
    `each of ${JOB_COUNT} jobs was processed exactly once during link failures`,
  );
  await linkFaults;
  await sleep(3000);
  verify((await concord('health')).trim() === 'healthy', 'the cluster is healthy again');
  print(await m2.run([CLI_SCRIPT, 'users']));

  verify(
    /new certificate is trusted by n1, n2, n3 and n4/.test(await concord('certs', 'renew')),
    'all nodes trust a new certificate',
  );
  for (const user of ['root-n2', 'root-n3', 'root-n4', 'worker']) await concord('user', user, 'secret');
  const renewOutput = await m3.run([CLI_SCRIPT, 'certs', 'renew', '--yes']);
  verify(
    /the old one is no longer trusted/.test(renewOutput),
    'root revokes the old certificate from a node that is rotating its own certificate',
  );
  verify(/up 4 of 4/.test(await concord('status')), 'the operator has a secret for the new certificate');

  // Peer connections that used the old certificate are re-established, and some Raft groups elect a new leader.
  await sleep(5000);
  const fetchTerms = async () => JSON.stringify((await fetchGroups(concord)).map(({ group, term }) => [group, term]));
  const termsBefore = await fetchTerms();
  const secrets: string[] = [];
  for (const user of ['ann', 'ben', 'cem', 'dora'])
    secrets.push(/once: (\S+)/.exec(await concord('user', user, 'write', 'queue=crowd'))?.[1] ?? '');
  const nodes = [m1, m2, m3].map(({ address }) => `${address}:7101`);
  const crowdResult = JSON.parse(
    await m5.run([CROWD_SCRIPT, `${CLIENT_COUNT}`, ...nodes], null, { SECRETS: secrets.join(' ') }),
  );
  verify(
    crowdResult.served === CLIENT_COUNT,
    `${CLIENT_COUNT} clients connected simultaneously and were accepted: ${JSON.stringify(crowdResult)}`,
  );
  verify((await fetchTerms()) === termsBefore, 'no election happened while the clients connected');
}
