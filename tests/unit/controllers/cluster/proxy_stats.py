"""Builds HAProxy's statistics in CSV format."""

HEADER = "# pxname,svname,status,weight,addr"
UP = (
    "members,member1,UP,1,10.0.0.1:2379",
    "members,member2,UP,1,10.0.0.10:2379",
    "members,member3,MAINT (resolution),1,",
    "members,BACKEND,UP,2,",
    "members-http,member1,UP,1,10.0.0.10:2382",
    "members-http,member2,UP,1,10.0.0.1:2382",
    "stats,FRONTEND,OPEN,,",
)


def csv(*rows: str) -> str:
    return "\n".join((HEADER, *rows, ""))
