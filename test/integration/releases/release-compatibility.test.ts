/**
 * Tests that the data directories of the latest release still load and serve their contents. The other fixtures in
 * `test/released` are in `release-compatibility.ci.test.ts`.
 */
import { useArchivedCluster } from '../../support/released/clusters.js';
import { testArchiveOfRelease090 } from '../../support/released/contents-0.9.0.js';

describe('the data directories of release 0.9.0', () => {
  testArchiveOfRelease090(useArchivedCluster('0d57e965'));
});
