/** A client as a backup sees it, of which a test changes what the nodes say of their rows. */
import type { CopyDoor } from "#src/cli/backup/archive/copy-door.ts";
import type { RemoteClient } from "#src/client/remote/remote-client.ts";

export function copyDoor(client: RemoteClient, copy: CopyDoor["copy"]): CopyDoor {
  return {
    layout: () => client.layout(),
    submit: (request, settle) => client.submit(request, settle),
    cancel: (id) => client.cancel(id),
    close: () => client.close(),
    copy,
  };
}
