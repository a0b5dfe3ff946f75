/** Tests that `setup`, `reset` and `remove --force` warn about files that only one node has. */
import { verify } from '../support/report.js';
import type { SimulatedMachine } from './machine.js';
import { DATA_DIRECTORY, Operator } from './runbooks/operator.js';
import { SLOW_LINK_KBIT } from './runbooks/safety.js';

const LOSS = '3 files would lose their last copy';
const RESET_REFUSED = 1;
const CONFIRMATION_REQUIRED = 2;
/** No file of this size crosses the slow link before the first node fails. */
const FILE_BYTES = 16 << 20;

export async function countLastCopies(): Promise<void> {
  const operator = new Operator();
  const { m1, m2, m3 } = operator;
  const expectOutput = async (machine: SimulatedMachine, command: string, code: number, ...parts: string[]) => {
    const output = await operator.run(machine, command, code);
    for (const part of parts) verify(output.includes(part), `the output has "${part}"`);
    return output;
  };
  const expectRefusal = (machine: SimulatedMachine, flags: string, ...parts: string[]) =>
    expectOutput(machine, `sudo concord-node reset ${flags}`, RESET_REFUSED, ...parts);

  const invitation = await operator.run(m1, 'sudo concord-node setup');
  verify(
    !(await expectRefusal(m1, '', 'Confirm with --yes')).includes('last copy'),
    'a node without files has no warning',
  );
  for (const name of ['a', 'b', 'c'])
    await operator.run(m1, `head -c ${FILE_BYTES} /dev/urandom > ${name} && sudo concord put ${name} ${name}`);
  await expectRefusal(m1, '', 'is the only node', `Warning: ${LOSS}. Confirm with --yes`);
  await operator.run(m1, 'sudo systemctl stop concord-node');
  await expectRefusal(m1, '--force', `Warning: ${LOSS}. Confirm with --yes`);
  await operator.run(m1, `sudo mv ${DATA_DIRECTORY}/log log`);
  await expectRefusal(m1, '', 'cannot determine how many files', 'holds 49 MiB of file contents');
  await operator.run(m1, `sudo mv log ${DATA_DIRECTORY}/log && sudo systemctl start concord-node`);
  await operator.awaitOutput(m1, 'sudo concord health', 'healthy');

  for (const machine of [m2, m3]) machine.limitIncomingBandwidth(SLOW_LINK_KBIT);
  await operator.join(invitation, m2);
  verify(
    (await operator.join(invitation, m3)).includes('tolerates no node failure'),
    'setup counts the copies of files',
  );
  await expectRefusal(m1, '--yes', 'n1 is still a member', `Warning: ${LOSS}.`);
  verify(!(await expectRefusal(m2, '--yes', 'still a member')).includes('last copy'), 'n2 has no last copies');
  await operator.awaitOutput(m1, 'sudo concord status --json', '"limited_by_files":true');

  await operator.crash(m1);
  for (const machine of [m2, m3]) machine.limitIncomingBandwidth(null);
  await expectRefusal(m1, '--yes', 'n1 is still a member', `Warning: ${LOSS}.`);
  await expectOutput(m2, 'sudo concord remove n1 --force', CONFIRMATION_REQUIRED, LOSS);
  await expectOutput(
    m2,
    'sudo concord remove n1 --force --yes --json',
    0,
    '"lost_files":3',
    '3 files had no other copy',
  );
  await expectRefusal(m1, '', `Warning: up to ${LOSS}: no running member has a copy`, 'Confirm with --yes');

  for (const machine of [m2, m3]) await operator.crash(machine);
  await expectRefusal(m1, '--yes', 'cannot ask n2, n3', `Warning: ${LOSS}.`);
  await expectOutput(m1, 'sudo concord-node reset --yes --force', 0, `warning: ${LOSS}\n`);
  await operator.checkIsReset(m1);
}
