/**
 * Routine work: four machines are set up, and a fifth runs a client while links fail or are slow. Then the certificate
 * is renewed, and many clients connect at once.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { DIST } from './machine.js';
import { invitationIn, NODE, need, print, type Site, TERMINAL } from './site.js';

const WORKER = join(DIST, 'test/machines/worker.js');
const CROWD = join(DIST, 'test/machines/crowd.js');
const JOBS = 300;
const CLIENTS = 1000;

async function groupsOf(concord: (...words: string[]) => Promise<string>) {
  const { result } = JSON.parse(await concord('groups', '--json')) as { result: { group: string; term: number }[] };
  return result;
}

export async function playRoutine(site: Site): Promise<void> {
  const machine = () => site.addMachine();
  const [m1, m2, m3, m4, m5] = [machine(), machine(), machine(), machine(), machine()];
  const first = await m1.until([NODE, 'setup'], /open the TUI/);
  print(first.trimEnd());
  const invitation = invitationIn(first);
  for (const one of [m2, m3]) print((await one.until([NODE, 'setup'], /is a member.*/, `${invitation}\n`)).trimEnd());
  const concord = (...words: string[]) => m1.run([TERMINAL, '--connect', 'concord', ...words]);
  print((await m4.until([NODE, 'setup'], /is a member/, `${invitationIn(await concord('invite'))}\n`)).trimEnd());
  need(/up 4 of 4/.test(await concord('status')), 'four nodes are up');
  need(/up 4 of 4/.test(await m3.run([TERMINAL, 'status'])), 'root needs no secret on a machine that runs a node');

  // As after an hour.
  const late = invitationIn(await concord('invite'));
  await concord('user', /join-\d+/.exec(late)?.[0] ?? '', 'remove', '--yes');
  const refusal = await m5.run([NODE, 'setup'], `${late}\n`).catch((error: Error) => error.message);
  need(
    /a new one with `sudo concord invite`/.test(refusal),
    'the error for an expired invitation explains how to get a new one',
  );

  const secret = /once: (\S+)/.exec(await concord('user', 'worker', 'write', 'queue=jobs*'))?.[1] ?? '';
  const work = m5.run([WORKER, `${m1.address}:7101`, `${JOBS}`], null, { CONCORD_SECRET: secret });
  const trouble = (async () => {
    for (const one of [m2, m3, m1]) {
      await sleep(1000);
      one.plug(false);
      await sleep(3000);
      one.plug(true);
      await sleep(1000);
      one.slow(500);
      await sleep(2000);
      one.fast();
    }
  })();
  const { refused, seen } = JSON.parse(await work) as { refused: string; seen: number[] };
  need(
    refused.includes('worker lacks the permission `write queue=mail`'),
    `the worker is denied access to the queue mail: ${refused}`,
  );
  need(
    new Set(seen).size === JOBS && seen.length === JOBS,
    `each of ${JOBS} jobs was processed exactly once during link failures`,
  );
  await trouble;
  await sleep(3000);
  need((await concord('health')).trim() === 'healthy', 'the cluster is healthy again');
  print(await m2.run([TERMINAL, 'users']));

  need(
    /new certificate is trusted by n1, n2, n3 and n4/.test(await concord('certs', 'renew')),
    'all nodes trust a new certificate',
  );
  for (const user of ['root-n2', 'root-n3', 'root-n4', 'worker']) await concord('user', user, 'secret');
  const renewed = await m3.run([TERMINAL, 'certs', 'renew', '--yes']);
  need(
    /the old one is no longer trusted/.test(renewed),
    'root revokes the old certificate from a node that is rotating its own certificate',
  );
  need(/up 4 of 4/.test(await concord('status')), 'the operator has a secret for the new certificate');

  // Links that rested on the old certificate are made anew, and some groups elect another leader.
  await sleep(5000);
  const terms = async () => JSON.stringify((await groupsOf(concord)).map(({ group, term }) => [group, term]));
  const before = await terms();
  const secrets: string[] = [];
  for (const user of ['ann', 'ben', 'cem', 'dora'])
    secrets.push(/once: (\S+)/.exec(await concord('user', user, 'write', 'queue=crowd'))?.[1] ?? '');
  const nodes = [m1, m2, m3].map(({ address }) => `${address}:7101`);
  const came = JSON.parse(await m5.run([CROWD, `${CLIENTS}`, ...nodes], null, { SECRETS: secrets.join(' ') }));
  need(
    came.served === CLIENTS,
    `${CLIENTS} clients connected simultaneously and were accepted: ${JSON.stringify(came)}`,
  );
  need((await terms()) === before, 'no election happened while the clients connected');
}
