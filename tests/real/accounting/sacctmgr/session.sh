# shellcheck shell=bash
# A session of sacctmgr commands whose output must be the same with slurmdbd and with FLURM.
# The users are among those of Debian's base system, except for ghost.

run() {
    echo "\$ $*"
    $AS sacctmgr -i "$@" 2>&1 </dev/null
    echo "exit status $?"
}
show() { run -nP show "$@"; }
as() {
    AS="setpriv --reuid=$1 --regid=65534 --clear-groups"
    shift
    "$@"
    AS=
}
LIMITS=format=cluster,account,user,partition,parentname,share,grpjobs,grpwall,maxjobs,maxtres
LIMITS=$LIMITS,maxwall,priority,qos,defaultqos

show assoc $LIMITS
show qos
show user withcoord
show account
run add cluster try
run add cluster two maxjobs=50 fairshare=3

run add qos high priority=100 maxwall=1:00:00 flags=DenyOnLimit,NoDecay usagefactor=2.5 \
    maxtresperuser=cpu=8,mem=4G description=Urgent
run add qos low,scav gracetime=30 preemptmode=requeue
run modify qos high set preempt=low
run modify qos low set preempt+=scav
run modify qos scav set preempt=high
run modify qos high set preempt+=scav flags-=NoDecay maxtresperuser=cpu=-1,node=2 limitfactor=1.5
run modify qos nosuch set priority=1
show qos format=name,desc,priority,gracetime,preempt,preemptmode,flags,usagefactor,limitfactor,maxtrespu

run add account sci description=Science organization=Uni maxjobs=10 maxtres=cpu=16 grpjobs=40 \
    qos=normal,high
run add account phys,chem parent=sci cluster=try fairshare=5 qos+=low
run add account a_b,ab cluster=try
run add account sci
run add account orphan parent=nosuch
run add account orphan cluster=nosuch
run add user games account=phys,chem defaultaccount=chem
run add user man,lp account=phys maxjobs=4 maxtres=node=2 qos-=high
run add user lp account=chem partition=debug,long
run add user news account=sci adminlevel=operator
run add user games account=phys
run add user mail account=nosuch
run add user ghost account=ab
run add user uucp account=phys defaultqos=scav qos=scav
show assoc $LIMITS
show assoc tree format=account,user
show assoc woplimits cluster=try $LIMITS
show assoc withrawqos cluster=try format=account,user,qos
show assoc account=sci withsubaccounts format=cluster,account,user
show assoc onlydefaults format=cluster,account,user
show assoc qos=scav format=cluster,account,user
show assoc partition=long format=cluster,account,user
show assoc parent=sci format=cluster,account,user
show user withassoc
show user defaultaccount=phys
show user adminlevel=operator
show account withassoc org=sci
show cluster format=cluster,share,maxjobs,qos
show problem

run modify account sci set maxjobs=20 where cluster=try
run modify account sci set maxtres=cpu=-1,mem=1G grpwall=60 priority=7
run modify account phys set description=Physics
run modify account nosuch set maxjobs=1
run modify user man set maxjobs=-1 fairshare=parent qos+=scav
run modify user lp where partition=long set maxwall=30
run modify user games set defaultaccount=phys
run modify user games set defaultaccount=ab
run modify user games set defaultqos=scav
run modify user games set defaultqos=low
run modify account chem set qos-=low
run modify user games where account=phys set qos=low
run modify cluster two set maxjobs=-1 grpjobs=9
run modify account chem set parent=ab
show assoc $LIMITS
run modify account chem set parent=sci
run modify user games where account=phys set qos=
run modify user ghost set newname=spirit

run add coordinator account=sci names=man
show account withcoord
show user man withcoord
as games run add account own
as games run add user mail account=phys
as games run add qos own
as games run modify user games set adminlevel=admin
as games run modify user lp set maxjobs=1
as games run modify user games set defaultaccount=chem
as games run modify user games where account=phys set defaultqos=normal
as games run delete user lp
as games run add coordinator account=phys names=games
as man run add account bio parent=sci cluster=try
as man run add account own cluster=try
as man run add user mail account=bio maxjobs=3
as man run modify user mail set qos=scav
as man run modify user mail set qos=high maxjobs=2
as man run modify account sci set maxjobs=5
as man run add coordinator account=bio names=mail
as man run delete coordinator account=bio names=mail
as man run delete user spirit
as man run delete user mail
as news run add qos own
as news run modify user games set adminlevel=operator
as news run add account ops cluster=try
show assoc $LIMITS

run add user games wckey=alpha,beta
run modify user games set defaultwckey=beta
run delete user games wckey=alpha
show wckey
show user format=user,defaultaccount,defaultwckey

run add resource name=sim server=flex servertype=flexlm count=100 type=license cluster=try \
    percentallowed=60
run add resource name=sim server=flex cluster=two percentallowed=30
run modify resource name=sim server=flex set count=200
run modify resource name=sim server=flex cluster=two set percentallowed=70
run modify resource name=sim server=flex cluster=two set percentallowed=40
show resource withclusters
run delete resource name=sim server=flex cluster=two
show resource withclusters

run dump try file=try.cfg
run delete user lp account=chem partition=long
run delete account root
run delete qos scav
run delete user uucp,lp
run delete qos scav
run delete user nosuch
run delete account a_b
run delete account sci cluster=two
run delete coordinator account=sci names=man
run delete cluster two
show assoc $LIMITS
show qos format=name,preempt
show account withcoord
show federation
