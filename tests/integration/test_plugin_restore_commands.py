"""The commands that `kubectl etcd snapshot` prints restore one cluster, if they are run as in the guide."""

import contextlib
import shlex
import shutil
from pathlib import Path

import pytest
from aetcd import rpc

from devtools.project import ROOT
from integration.etcd_processes import VERSIONS, etcd_program
from integration.foreign_etcd import RawClient, foreign_etcd, run_program
from kubectl_etcd.commands.snapshot import save_from_file
from support.docs import code_blocks

GUIDE = ROOT / "docs" / "content" / "how-to" / "restore-unmanaged.md"
PLACEHOLDER = "etcdutl snapshot restore ..."


@pytest.mark.merge
@pytest.mark.parametrize("version", VERSIONS)
async def test_printed_commands_restore_one_cluster(
    tmp_path: Path, version: str, capsys: pytest.CaptureFixture[str]
) -> None:
    async with foreign_etcd(tmp_path, version, size=3) as etcd:
        await etcd.send("KV/Put", rpc.PutRequest(key=b"key", value=b"saved"))
        old_cluster_id, source = await etcd.cluster_id(), tmp_path / "source.db"
        etcdctl = etcd_program(version, "etcdctl")
        await run_program(etcdctl, f"--endpoints={etcd.urls[0]}", "snapshot", "save", str(source))
        await etcd.send("KV/Put", rpc.PutRequest(key=b"key", value=b"lost"))
        await etcd.stop()

        save_from_file(source, tmp_path / "snapshot.db", allow_missing_checksum=False)
        commands = [shlex.split(line) for line in capsys.readouterr().out.splitlines() if line.startswith("  etcdutl ")]
        by_name = {words[words.index("--name") + 1]: words[1:] for words in commands if "--name" in words}
        assert list(by_name) == [member.name for member in etcd.members]
        (step,) = (block for block in code_blocks(GUIDE.read_text(), "sh") if PLACEHOLDER in block)
        for member in etcd.members:
            shutil.copy(tmp_path / "snapshot.db", member.folder / "data")
            command = shlex.join([str(etcd_program(version, "etcdutl")), *by_name[member.name]])
            script = step.replace("/var/lib/etcd", str(member.folder / "data")).replace(PLACEHOLDER, command)
            await run_program(Path("/bin/sh"), "-ec", script)

        async with contextlib.aclosing(RawClient()) as etcd.client:
            await etcd.start()
            assert await etcd.cluster_id() != old_cluster_id
            await etcd.client.put(etcd.endpoint(0), b"new", b"replicated")
            for index in range(3):
                assert await etcd.client.get(etcd.endpoint(index), b"key") == b"saved"
                assert await etcd.client.get(etcd.endpoint(index), b"new") == b"replicated"
