"""Definitions for the two responses that the generated messages in `aetcd.rpc` cannot read.

They have only the fields that we use, with the numbers from etcd's api/etcdserverpb/rpc.proto. Text is declared as
bytes, because protobuf rejects a whole message if one string is not UTF-8.
"""

from google.protobuf.descriptor_pb2 import DescriptorProto as Message
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.descriptor_pb2 import FileDescriptorProto as File
from google.protobuf.message_factory import GetMessages

_DEFINITIONS = [
    Message(
        name="StatusAdditions",
        field=[
            Field(number=11, name="storage_version", type=Field.TYPE_BYTES),
            Field(number=12, name="db_size_quota", type=Field.TYPE_INT64),
            Field(number=13, name="downgrade_info", type=Field.TYPE_MESSAGE, type_name="DowngradeInfo"),
        ],
    ),
    Message(name="DowngradeInfo", field=[Field(number=2, name="target_version", type=Field.TYPE_BYTES)]),
    Message(
        name="RoleList",
        field=[
            Field(number=1, name="header", type=Field.TYPE_MESSAGE, type_name="Header"),
            Field(number=2, name="roles", type=Field.TYPE_BYTES, label=Field.LABEL_REPEATED),
        ],
    ),
    Message(
        name="Header",
        field=[
            Field(number=1, name="cluster_id", type=Field.TYPE_UINT64),
            Field(number=3, name="revision", type=Field.TYPE_INT64),
        ],
    ),
]
_CLASSES = GetMessages([File(name="messages.proto", syntax="proto3", message_type=_DEFINITIONS)])

#: The fields that etcd 3.6 added to StatusResponse.
StatusAdditions = _CLASSES["StatusAdditions"]
#: An AuthRoleListResponse. etcd accepts any bytes as the name of a role.
RoleList = _CLASSES["RoleList"]
