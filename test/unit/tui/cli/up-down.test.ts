/** Tests that `concord up` and `concord down` affect only the local cluster, and only if it is the target. */
import { Writable } from 'node:stream';
import { expect } from 'chai';
import { awaitNodesStarted, down, throwUnlessStarted, up } from '../../../../tui/cli/up-down.js';
import type { ReplyError } from '../../../../tui/commands/runtime/reply.js';
import { DEFAULT_OPTIONS, type GlobalOptions } from '../../../../tui/config/global-options.js';
import { OutputWriter } from '../../../../tui/line-mode/output-writer.js';
import type { LocalNode } from '../../../../tui/supervisor/types.js';
import { FakeSupervisor } from '../../../support/tui/command-fakes.js';

/** Options with a missing configuration file, so that these tests never start or stop a cluster. */
const MISSING_CONFIG_OPTIONS = { ...DEFAULT_OPTIONS, config: '/nonexistent/local.yaml', json: true };

/** Runs the command and returns its error and exit code. */
async function runForError(command: typeof up, options: Partial<GlobalOptions>): Promise<[ReplyError, number]> {
  let text = '';
  const out = new Writable({
    write(chunk, _encoding, done) {
      text += chunk;
      done();
    },
  });
  const code = await command({ ...MISSING_CONFIG_OPTIONS, ...options }, new OutputWriter(out));
  return [JSON.parse(text).error, code];
}

async function errorAndExitCodeOf(command: typeof up, options: Partial<GlobalOptions>): Promise<[string, number]> {
  const [error, code] = await runForError(command, options);
  return [error.code, code];
}

describe('concord up and down', () => {
  it('fail with a usage error if --connect or --temp selects another cluster', async () => {
    for (const command of [up, down]) {
      expect(await errorAndExitCodeOf(command, { connect: ['127.0.0.1:1'] })).to.deep.equal(['USAGE', 2]);
      expect(await errorAndExitCodeOf(command, { temp: true })).to.deep.equal(['USAGE', 2]);
    }
  });

  it('are rejected with --readonly', async () => {
    for (const command of [up, down])
      expect(await errorAndExitCodeOf(command, { readonly: true })).to.deep.equal(['NOT_ALLOWED', 1]);
  });

  it('report a missing configuration file without referring to a line in it', async () => {
    const [error] = await runForError(up, {});
    expect(error.message).to.equal('cannot read /nonexistent/local.yaml: no such file or directory');
    expect(error.hint).to.not.contain('line');
  });

  describe('with a failed node', () => {
    const node = (id: string, state: LocalNode['state'], reason = ''): LocalNode => ({
      ...{ id, state, reason, address: `127.0.0.1:${id.slice(1)}`, data: `/data/${id}`, pid: null },
    });

    it('restarts the node on the next `up`, because the cause may have been fixed', async () => {
      const supervisor = new FakeSupervisor();
      supervisor.nodes = [node('n1', 'running'), node('n2', 'killed'), node('n3', 'failed', 'no space left')];
      await awaitNodesStarted(supervisor);
      expect(supervisor.requests).to.deep.equal([['start', 'n3']]);
    });

    it('reports the failure together with the nodes that are still running', () => {
      const [n1, n2, n3] = [node('n1', 'running'), node('n2', 'running'), node('n3', 'failed', 'no space left')];
      expect(() => throwUnlessStarted([n1, n2])).to.not.throw();
      expect(() => throwUnlessStarted([n1, n2, n3])).to.throw(
        'n3: no space left; n1 and n2 keep running until `concord down`',
      );
      expect(() => throwUnlessStarted([n3])).to.throw(/^no node is running: n3 is failed: no space left$/);
    });

    it('fails if no node is running, and names the command that starts one', () => {
      expect(() => throwUnlessStarted([node('n1', 'killed'), node('n2', 'stopped')])).to.throw(
        'no node is running: n1 is killed; n2 is stopped; run `start n1`',
      );
      expect(() => throwUnlessStarted([node('n1', 'paused')])).to.throw('n1 is paused; run `resume n1`');
    });

    it('succeeds if the user has stopped only some of the nodes', () => {
      expect(() => throwUnlessStarted([node('n1', 'killed'), node('n2', 'running')])).to.not.throw();
    });
  });
});
