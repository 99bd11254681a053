/** A client as a backup sees it, of which a test changes what the nodes say of their rows. */
import type { BackupBackend } from "#src/cli/backup/archive/register-client.ts";
import type { RemoteClient } from "#src/client/remote/remote-client.ts";

export function copyBackend(client: RemoteClient, copy: BackupBackend["copy"]): BackupBackend {
  return {
    layout: () => client.layout(),
    submit: (request, settle) => client.submit(request, settle),
    cancel: (id) => client.cancel(id),
    close: () => client.close(),
    copy,
  };
}
